/**
 * Finds the addresses at which a denial of a DNS name cannot hold. weir then fails closed, and withholds the answer for
 * that name.
 *
 * The datapath knows a host or a container by its own identity, whatever name has led there. So
 * `weir.egress-deny=git.example:22` would deny nothing if git.example is this host.
 */
import type { Datapath } from '../../../network/datapath/index.ts';

type Sources = Pick<Datapath, 'enforcement' | 'endpoints' | 'ipcache'>;

/** Whether the datapath cannot recognise an address by the name that has resolved to it. */
export function isNameless({ enforcement, endpoints, ipcache }: Sources, address: string): boolean {
  return (
    enforcement.named.namesOf(address).length === 0 ||
    endpoints.hasAddress(address) ||
    ipcache.sources.floating.includes(address)
  );
}
