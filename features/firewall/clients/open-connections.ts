/** Lists the open connections on which the host firewall decides. */
import type { Datapath } from '../../../network/datapath/index.ts';
import { openTrackedConnections } from '../../../base/kernel/index.ts';
import { type HostConnection, translatedConnections } from './translated-connections.ts';

/** Rejects with KernelError. */
export async function openHostConnections(
  datapath: Pick<Datapath, 'conntrack' | 'ipcache'>,
): Promise<HostConnection[]> {
  const { host, floating } = datapath.ipcache.sources;
  const own = new Set([...host, ...floating]);
  const tracked = openTrackedConnections().filter(
    ({ source, destination }) =>
      destination.port !== 0 && own.has(destination.address) && !own.has(source.address),
  );
  const translated = (await translatedConnections(datapath.conntrack)).filter(({ isOpen }) => isOpen);
  const keyOf = ({ protocol, source, destination }: HostConnection): string =>
    `${protocol} ${source.address} ${source.port} ${destination.port}`;
  return [...new Map([...tracked, ...translated].map((each) => [keyOf(each), each])).values()];
}
