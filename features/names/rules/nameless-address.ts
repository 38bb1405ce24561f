/**
 * Finds the addresses to which no rule on a DNS name can apply. The datapath knows a host or a container by its own
 * identity, whatever name has led there. So `weir.egress-deny=git.example:22` would deny nothing if git.example is this
 * host. weir then fails closed, and withholds the answer for that name.
 */
import type { Datapath } from '../../../network/datapath/index.ts';

/** Whether the datapath cannot recognise an address by the name that has resolved to it. */
export function isNameless(
  { enforcement, endpoints, ipcache }: Pick<Datapath, 'enforcement' | 'endpoints' | 'ipcache'>,
  address: string,
): boolean {
  return (
    enforcement.namesOf(address).length === 0 ||
    endpoints.hasAddress(address) ||
    ipcache.sources.floating.includes(address)
  );
}
