/** Ends the connections with a cluster that was disconnected. */
import { existsSync } from 'node:fs';
import { cidrContains, parseAddress, parseCidr } from '../../base/core/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { type ConnectionEnd, establishedSockets, inNetworkNamespace } from '../../base/kernel/index.ts';
import { KernelError, selectConnections } from '../../base/kernel/index.ts';

export interface FormerConnections {
  datapath: Pick<Datapath, 'conntrack' | 'ipcache'>;
  /** Paths of the network namespaces of the containers on mesh networks. */
  namespaces: readonly string[];
  /** Whether an address belongs to the disconnected cluster. */
  isFormer: (address: string) => boolean;
}

/** Returns a test for the addresses of a range that no connected cluster has taken over. */
export function formerAddresses(range: string, connected: readonly string[]): (address: string) => boolean {
  const [former, others] = [parseCidr(range), connected.map(parseCidr)];
  return (address) => cidrContains(former, address) && !others.some((other) => cidrContains(other, address));
}

/**
 * Destroys the sockets in containers and those of the proxies, and removes the tracked connections. Resolves to whether TCP
 * sockets are left, as on a kernel without CONFIG_INET_DIAG_DESTROY.
 */
export async function endFormerConnections(options: FormerConnections): Promise<boolean> {
  const { datapath, namespaces, isFormer } = options;
  // the socket of a service's client has the address of the service, not that of the backend
  const clients = new Set<string>();
  for await (const { source, destination } of datapath.conntrack.flows())
    if (isFormer(destination.address)) clients.add(endText(source));
  const { services } = datapath.ipcache;
  const shouldEnd = (local: ConnectionEnd, remote: ConnectionEnd): boolean =>
    isFormer(endAddress(remote)) || (services.has(endAddress(remote)) && clients.has(endText(local)));
  const end = (): boolean => {
    for (const transport of ['tcp', 'udp'] as const) selectConnections(shouldEnd, transport);
    return establishedSockets(() => true).some(({ remote }) => isFormer(endAddress(remote)));
  };
  const left = [end(), ...namespaces.map((path) => endIn(path, end))];
  await datapath.conntrack.sweep(isFormer);
  return left.includes(true);
}

function endIn(namespace: string, end: () => boolean): boolean {
  try {
    return inNetworkNamespace(namespace, end);
  } catch (error) {
    // the container has stopped
    if (!existsSync(namespace) || (error instanceof KernelError && error.errno === 'EINVAL')) return false;
    throw error;
  }
}

/** An IPv6 socket shows an IPv4 peer as ::ffff:10.0.0.1. */
function endAddress({ address }: ConnectionEnd): string {
  return parseAddress(address.replace(/^::ffff:(?=.*\.)/, ''));
}

function endText(end: ConnectionEnd): string {
  return `${endAddress(end)} ${end.port}`;
}
