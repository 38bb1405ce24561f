/**
 * Finds the addresses at which a denial of a DNS name cannot hold. weir then fails closed, and withholds the answer for
 * that name.
 *
 * The datapath knows a host or a container by its own identity, whatever name has led there. So
 * `weir.egress-deny=git.example:22` would deny nothing if git.example is this host. With `git.example:443`, the proxy reads
 * the name. But rules see the port at which a connection ends, so the proxy would not get one that `-p 443:4443` forwards.
 */
import type { Datapath } from '../../../network/datapath/index.ts';
import { type NameDenial, sharesTcpPort } from '../../../policy/index.ts';

type Sources = Pick<Datapath, 'balancer' | 'enforcement' | 'endpoints' | 'ipcache' | 'ports'>;

/** Whether a connection to an address of the denied name could pass the denial. */
export function escapesDenial(datapath: Sources, denial: NameDenial, address: string): boolean {
  if (!isNameless(datapath, address)) return false;
  if (denial.needsAddress) return true;
  const changed = changedPorts(datapath, address).map((port) => ({
    port: String(port),
    protocol: 'TCP' as const,
  }));
  return sharesTcpPort(denial.ports, changed);
}

/** Whether the datapath cannot recognise an address by the name that has resolved to it. */
function isNameless({ enforcement, endpoints, ipcache }: Sources, address: string): boolean {
  return (
    enforcement.namesOf(address).length === 0 ||
    endpoints.hasAddress(address) ||
    ipcache.sources.floating.includes(address)
  );
}

/** Returns the ports of an address that weir forwards to a port with another number. */
function changedPorts({ balancer, ipcache, ports }: Sources, address: string): number[] {
  const addresses = ipcache.sources.host.includes(address) ? [address, '0.0.0.0', '::'] : [address];
  const published = [...ports.frontends(), ...balancer.frontends()].filter((each) =>
    addresses.includes(each.address),
  );
  const ofServices = balancer
    .list()
    .filter((each) => each.addresses.includes(address))
    .map(({ port, backends }) => ({ port, targets: backends }));
  // Port 0 of a target stands for the client's port.
  return [...published, ...ofServices]
    .filter(({ port, targets }) => targets.some((target) => ![0, port].includes(target.port)))
    .map(({ port }) => port);
}
