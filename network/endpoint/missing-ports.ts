/**
 * Finds running containers that were started with a published port (`-p`) which weir has not published, so that
 * `weir status` can tell the user to restart them. It compares the ports that the container runtime has requested with
 * those of the container's endpoints.
 */
import type { PortRequest, PublishedPort } from '../datapath/index.ts';
import type { EndpointView } from './endpoint.ts';
import type { Networks } from './networks.ts';

export type WantedPort = Pick<PortRequest, 'port' | 'hostPort' | 'hostPortEnd'> & { protocol: string };

/**
 * Returns a warning if a container lacks one of these ports. `endpoints` are all its endpoints. The runtime chooses
 * which of them gets the ports, so nothing counts as missing if one of their networks ignores ports.
 */
export function missingPorts(
  wanted: readonly WantedPort[],
  endpoints: readonly EndpointView[],
  networks: Pick<Networks, 'find'>,
): string[] {
  const nonInternal = endpoints
    .flatMap(({ networkId }) => networks.find(networkId) ?? [])
    .filter(({ internal }) => !internal);
  if (nonInternal.length === 0 || nonInternal.some(({ ports }) => ports === 'ignore')) return [];
  const present = new Map<string, PublishedPort[]>();
  for (const each of endpoints.flatMap(({ ports }) => ports))
    present.set(portName(each), [...(present.get(portName(each)) ?? []), each]);
  const [first, ...others] = wanted.filter(
    (each) => !present.get(portName(each))?.some((port) => fits(port, each)),
  );
  if (first === undefined) return [];
  const more = others.length > 0 ? ` and ${others.length} more` : '';
  const name = endpoints[0]?.containerName;
  return [`container ${name} lacks its published port ${portName(first)}${more}: restart it`];
}

function portName({ port, protocol }: Pick<WantedPort, 'port' | 'protocol'>): string {
  return `${port}/${protocol}`;
}

/**
 * Whether a published port satisfies a request. With the gateway mode `routed`, it is on the container's address
 * instead of the host's.
 */
function fits({ hostAddress, address, hostPort }: PublishedPort, wanted: WantedPort): boolean {
  const isInRange = hostPort >= wanted.hostPort && hostPort <= Math.max(wanted.hostPort, wanted.hostPortEnd);
  return wanted.hostPort === 0 || isInRange || hostAddress === address;
}

/** Returns endpoints by the ID of their container. */
export function byContainer(endpoints: readonly EndpointView[]): Map<string, EndpointView[]> {
  const found = new Map<string, EndpointView[]>();
  for (const each of endpoints) found.set(each.containerId, [...(found.get(each.containerId) ?? []), each]);
  return found;
}
