/**
 * Lists the ports of the host that accept connections: those of sockets, and published ones, which need no socket.
 * `weir firewall status` shows them, and `weir firewall set` reports which of them a change affects.
 *
 * A published port has one of three kinds: `published` for a container on a weir network, `service` for a load-balanced
 * service, and `docker` for a container on one of Docker's bridges.
 */
import { type api, describeError } from '../../base/core/index.ts';
import { hasIpv6, listeningSockets, type SocketOwner, socketOwners } from '../../base/kernel/index.ts';
import type { DockerClient } from '../../driver/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';

/** Docker's programs, whose sockets only reserve or relay a published port. */
const DOCKER_PROGRAMS: ReadonlySet<string> = new Set(['dockerd', 'docker-proxy']);

/** The addresses at which a socket receives the multicasts of mDNS. */
const HEARS_MDNS: ReadonlySet<string> = new Set(['0.0.0.0', '::', '224.0.0.251', 'ff02::fb']);

/** An object with the method `list` of `Of`, whose items need to have only the fields `Key`. */
interface Listing<
  Of extends { list(): readonly unknown[] },
  Key extends keyof ReturnType<Of['list']>[number],
> {
  list: () => readonly Pick<ReturnType<Of['list']>[number], Key>[];
}

interface Services {
  list: () => readonly {
    name: string;
    protocol: string;
    hostPorts: readonly number[];
    /** The service's ports on floating addresses, which move between the hosts of a cluster. */
    floating?: readonly { address: string; port: number }[];
  }[];
}

export interface PublishedSources {
  /** The published ports of single containers. */
  datapath: {
    ports: Listing<Datapath['ports'], 'key' | 'protocol' | 'address' | 'hostAddress' | 'hostPort'>;
  };
  endpoints: Listing<Endpoints, 'key' | 'containerName'>;
  /** weir's load-balanced services. */
  services: Services;
  /**
   * The services of other features, such as Kubernetes. With `isOfOtherHosts`, a list describes services of other
   * hosts, whose ports are skipped here.
   */
  extensions: { otherServices: readonly (Services & { isOfOtherHosts?: boolean })[] };
  docker: Pick<DockerClient, 'runningContainers'>;
  hasDocker: () => boolean;
}

/** Collects the ports that weir and Docker publish on this host. `notes` says so if Docker does not answer. */
export async function publishedOn(parts: PublishedSources): Promise<PortSources & { notes: string[] }> {
  const notes = notesOnContainerAddresses(parts);
  const running = await parts.docker.runningContainers().catch((error: unknown) => {
    if (parts.hasDocker()) notes.push(`ports of Docker's bridges may be missing: ${describeError(error)}`);
    return [];
  });
  const ofDocker = running.flatMap(({ name, ports }) =>
    ports.map(({ address, port, protocol }) =>
      usedPort('docker', name, { addresses: [address], port, protocol }),
    ),
  );
  return {
    published: [...ofContainers(parts), ...ofServices(parts), ...ofDocker],
    containers: new Map(running.map(({ id, name }) => [id, name])),
    notes,
  };
}

/**
 * Returns a note for the user if containers have ports open on their own addresses instead of the host's. That happens
 * on a network with Docker's gateway mode `routed` or with `trusted_host_interfaces`, where `-p 8080:80` opens port 80
 * of the container's address. The datapath lists such a port with the container's address as its `hostAddress`. The
 * host firewall does not apply to it.
 */
function notesOnContainerAddresses({ datapath, endpoints }: PublishedSources): string[] {
  const open = datapath.ports.list().filter(({ address, hostAddress }) => address === hostAddress);
  const names = endpoints
    .list()
    .filter(({ key }) => open.some((each) => each.key === key))
    .map(({ containerName }) => containerName);
  if (names.length === 0) return [];
  return [
    `ports on the own addresses of ${[...new Set(names)].join(', ')} are no ports of the host: restrict them with weir.ingress`,
  ];
}

/** Returns the published ports of containers. Skips those on a container's own address, which are not ports of the host. */
function ofContainers({ datapath, endpoints }: PublishedSources): UsedPort[] {
  const names = new Map(endpoints.list().map(({ key, containerName }) => [key, containerName]));
  return datapath.ports
    .list()
    .filter(({ address, hostAddress }) => address !== hostAddress)
    .map(({ key, hostAddress, hostPort: port, protocol }) =>
      usedPort('published', names.get(key) ?? '', { addresses: [hostAddress], port, protocol }),
    );
}

function ofServices({ services, extensions }: PublishedSources): UsedPort[] {
  const everywhere = hasIpv6() ? ['0.0.0.0', '::'] : ['0.0.0.0'];
  const others = extensions.otherServices.flatMap(({ list, isOfOtherHosts }) =>
    isOfOtherHosts === true ? [] : list(),
  );
  return [...services.list(), ...others].flatMap(({ name, protocol, hostPorts, floating = [] }) => [
    ...hostPorts.map((port) => usedPort('service', name, { addresses: everywhere, port, protocol })),
    ...floating.map(({ address, port }) =>
      usedPort('service', name, { addresses: [address], port, protocol }),
    ),
  ]);
}

function usedPort(
  kind: UsedPort['kind'],
  owner: string,
  at: { addresses: string[]; port: number; protocol: string },
): UsedPort {
  const protocol = (['UDP', 'SCTP'] as const).find((each) => each === at.protocol.toUpperCase()) ?? 'TCP';
  return { port: at.port, protocol, addresses: at.addresses, kind, owner };
}

export type UsedPort = Pick<api.FirewallPort, 'port' | 'protocol' | 'addresses' | 'kind' | 'owner' | 'pid'>;

export interface PortSources {
  /** The published ports of all three kinds. weir's come first, because Docker may list the same ones. */
  published: readonly UsedPort[];
  /** Names of the running containers, by ID. */
  containers: ReadonlyMap<string, string>;
}

export function isLoopback(address: string): boolean {
  return address === '::1' || address.startsWith('127.');
}

/** Returns what the firewall always lets pass to a port: the replies to the host's DHCP client, or mDNS's multicasts. */
export function exemptTraffic(used: Omit<UsedPort, 'owner'>): 'dhcp' | 'mdns' | undefined {
  const { port, protocol, addresses, kind } = used;
  if (protocol !== 'UDP' || ['published', 'service', 'docker'].includes(kind)) return undefined;
  if (port === 5353) return addresses.some((address) => HEARS_MDNS.has(address)) ? 'mdns' : undefined;
  const isDhcpClient = (address: string): boolean =>
    port === 68 ? !address.includes(':') : port === 546 && (address === '::' || address.startsWith('fe80:'));
  return addresses.some(isDhcpClient) ? 'dhcp' : undefined;
}

/**
 * Whether a port gets only traffic that always passes: that of a DHCP client, or of the agent's own mDNS socket.
 * Another program on port 5353 may be an ordinary DNS server, which needs a rule.
 */
export function needsNoRule(used: UsedPort): boolean {
  const exempt = exemptTraffic(used);
  return exempt === 'dhcp' || (exempt === 'mdns' && used.pid === process.pid);
}

/** Returns one item for each port and owner, sorted by port. Loopback addresses have items of their own. */
export async function usedPorts(
  { published, containers }: PortSources,
  kernel = { listeningSockets, socketOwners },
): Promise<UsedPort[]> {
  const sockets = (['TCP', 'UDP'] as const).flatMap((protocol) =>
    kernel.listeningSockets(protocol === 'TCP' ? 'tcp' : 'udp').map((socket) => ({ ...socket, protocol })),
  );
  const owners = await kernel.socketOwners(sockets.map(({ inode }) => inode));
  const taken = new Set(published.map(({ port, protocol }) => `${port} ${protocol}`));
  const listening = sockets.flatMap(
    ({ local: { address, port }, protocol, inode, isIpv6Only }): UsedPort[] => {
      const owner = owners.get(inode);
      const mayReserve = owner?.pid === process.pid || DOCKER_PROGRAMS.has(owner?.name ?? '');
      // weir and Docker bind a socket for a published port. It is not listed a second time.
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
  // No process has the socket, as with the kernel's VXLAN and WireGuard.
  if (owner === undefined) return { kind: 'kernel', owner: 'kernel' };
  const { pid, name, containerId = '' } = owner;
  if (pid === process.pid) return { kind: 'process', owner: 'weir agent', pid };
  const container = containers.get(containerId);
  return container === undefined
    ? { kind: 'process', owner: name, pid }
    : { kind: 'host-network', owner: container, pid };
}

/** Merges the items that differ only in their addresses. The first one decides the kind. */
function merged(ports: readonly UsedPort[]): UsedPort[] {
  const found = new Map<string, UsedPort>();
  for (const next of ports) {
    const key = `${next.port} ${next.protocol} ${next.addresses.every(isLoopback)} ${next.owner}`;
    const first = found.get(key) ?? next;
    found.set(key, { ...first, addresses: [...new Set([...first.addresses, ...next.addresses])].toSorted() });
  }
  return [...found.values()];
}
