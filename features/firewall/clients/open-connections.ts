/**
 * Lists the open connections to which the host firewall applies, so that the preview of a policy change can show which
 * of them it would affect. These are the connections from other machines to an address of this host. That includes
 * "floating" addresses, which move between the hosts of a cluster. Two sources are needed, because netfilter does not
 * track the connections to published ports that the datapath translates.
 */
import type { Datapath } from '../../../network/datapath/index.ts';
import { openTrackedConnections } from '../../../base/kernel/index.ts';
import { type HostConnection, translatedConnections } from './translated-connections.ts';

/** Combines the connections that netfilter tracks with those that the datapath translates. Rejects with KernelError. */
export async function openHostConnections(
  datapath: Pick<Datapath, 'conntrack' | 'ipcache'>,
): Promise<HostConnection[]> {
  const { host, floating } = datapath.ipcache.sources;
  const hostAddresses = new Set([...host, ...floating]);
  const tracked = openTrackedConnections().filter(
    ({ source, destination }) =>
      destination.port !== 0 && hostAddresses.has(destination.address) && !hostAddresses.has(source.address),
  );
  const translated = (await translatedConnections(datapath.conntrack)).filter(({ isOpen }) => isOpen);
  const keyOf = ({ protocol, source, destination }: HostConnection): string =>
    `${protocol} ${source.address} ${source.port} ${destination.port}`;
  return [...new Map([...tracked, ...translated].map((each) => [keyOf(each), each])).values()];
}
