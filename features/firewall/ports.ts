/** Lists the ports of the host that accept connections: those of sockets, and published ones, which need no socket. */
import type { api } from '../../base/core/index.ts';
import { listeningSockets, type SocketOwner, socketOwners } from '../../base/kernel/index.ts';

export type UsedPort = Pick<api.FirewallPort, 'port' | 'protocol' | 'addresses' | 'kind' | 'owner' | 'pid'>;

export interface PortSources {
  /** The ports of weir, before those that Docker lists: it may list the same ones. */
  published: readonly UsedPort[];
  /** Names of the running containers, by ID. */
  containers: ReadonlyMap<string, string>;
}

/** Their sockets only reserve or relay a published port. */
const DOCKER_PROGRAMS: ReadonlySet<string> = new Set(['dockerd', 'docker-proxy']);

export function isLoopback(address: string): boolean {
  return address === '::1' || address.startsWith('127.');
}

/** Returns one item for each port and owner, sorted by port. Loopback addresses have items of their own. */
export async function usedPorts({ published, containers }: PortSources): Promise<UsedPort[]> {
  const sockets = (['TCP', 'UDP'] as const).flatMap((protocol) =>
    listeningSockets(protocol === 'TCP' ? 'tcp' : 'udp').map((socket) => ({ ...socket, protocol })),
  );
  const owners = await socketOwners(sockets.map(({ inode }) => inode));
  const taken = new Set(published.map(({ port, protocol }) => `${port} ${protocol}`));
  const listening = sockets.flatMap(
    ({ local: { address, port }, protocol, inode, isIpv6Only }): UsedPort[] => {
      const owner = owners.get(inode);
      const mayReserve = owner?.pid === process.pid || DOCKER_PROGRAMS.has(owner?.name ?? '');
      if (mayReserve && taken.has(`${port} ${protocol}`)) return [];
      const addresses = address === '::' && !isIpv6Only ? ['0.0.0.0', '::'] : [address];
      return [{ port, protocol, addresses, ...describe(owner, containers) }];
    },
  );
  return merged([...published, ...listening]).toSorted(
    (a, b) => a.port - b.port || a.protocol.localeCompare(b.protocol),
  );
}

function describe(
  owner: SocketOwner | undefined,
  containers: PortSources['containers'],
): Pick<UsedPort, 'kind' | 'owner' | 'pid'> {
  if (owner === undefined) return { kind: 'kernel', owner: 'kernel' };
  const { pid, name, containerId = '' } = owner;
  if (pid === process.pid) return { kind: 'process', owner: 'weir agent', pid };
  const container = containers.get(containerId);
  return container === undefined
    ? { kind: 'process', owner: name, pid }
    : { kind: 'host-network', owner: container, pid };
}

function merged(ports: readonly UsedPort[]): UsedPort[] {
  const found = new Map<string, UsedPort>();
  for (const next of ports) {
    const key = `${next.port} ${next.protocol} ${next.addresses.every(isLoopback)} ${next.owner}`;
    const first = found.get(key) ?? next;
    found.set(key, { ...first, addresses: [...new Set([...first.addresses, ...next.addresses])].toSorted() });
  }
  return [...found.values()];
}
