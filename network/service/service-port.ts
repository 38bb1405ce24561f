/**
 * Computes what the datapath needs to balance one port of a service (a load balancer in front of containers). Container
 * labels, `weir service create` and Docker Swarm can all declare the same port. `declaredPorts` merges what these
 * sources say, and `balancedPort` reduces the result to the backends that may get new connections.
 *
 * A backend's `member` is its container, whose `node` is set if it runs on another host. `publish` has the ports of the
 * host that lead to the service, and `floating` those on single addresses. "Peers" are other clusters, whose backends
 * are used only while this cluster has no usable one.
 */
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import type { BackendStates } from './backend-states.ts';
import type { BalancedPort, Networks } from './contract.ts';
import type { KnownService } from './known-services.ts';
import type { PeerBackend } from './peer-ports.ts';
import { invalid } from './port.ts';
import { floatingText, uniqueFloating } from './sources/floating-port.ts';
import {
  type DeclaredBackend,
  type DeclaredPort,
  serviceKey,
  type Origin,
  type ServiceRef,
  type ServiceSource,
} from './sources/source.ts';

export interface ServicePort extends DeclaredPort {
  /** The sources that declare the port. It is empty if nothing declares it now. */
  origins: readonly Origin[];
  /** Backends of other clusters; missing if there are none. */
  peers?: readonly PeerBackend[];
}

/** Returns the ports that are declared now. */
export function declaredPorts(sources: readonly ServiceSource[], service: ServiceRef): ServicePort[] {
  const merged = new Map<string, ServicePort>();
  for (const source of sources) {
    for (const port of source.portsOf(service)) {
      const id = `${port.port}/${port.protocol}`;
      const other = merged.get(id) ?? { ...port, publish: [], affinitySeconds: 0, backends: [], origins: [] };
      merged.set(id, merge(other, port, source.origin));
    }
  }
  return [...merged.values()];
}

function merge(a: ServicePort, b: DeclaredPort, origin: Origin): ServicePort {
  const backends = new Map(a.backends.map((each) => [backendId(each), each]));
  for (const each of b.backends) if (!backends.has(backendId(each))) backends.set(backendId(each), each);
  return {
    ...a,
    publish: [...new Set([...a.publish, ...b.publish])].sort((x, y) => x - y),
    floating: uniqueFloating([...(a.floating ?? []), ...(b.floating ?? [])]),
    affinitySeconds: Math.max(a.affinitySeconds, b.affinitySeconds),
    backends: [...backends.values()],
    origins: [...new Set([...a.origins, origin])],
  };
}

/**
 * Returns the key by which equal backends are merged. A container can be a backend both by its label and by a selector.
 * It then gets the port of the label, which comes first.
 */
function backendId({ addresses, port, member }: DeclaredBackend): string {
  return member?.key ?? `${addresses.join()} ${port}`;
}

/**
 * Throws UserError SERVICE_INVALID if a port of the host leads to a machine outside of Docker: the datapath forwards
 * only to containers, so connections would time out.
 */
export function requireContainers(
  { name }: ServiceRef,
  ports: readonly ServicePort[],
  networks: Pick<Networks, 'list'>,
): void {
  const subnets = networks.list().flatMap(({ pools }) => pools.map(parseCidr));
  const isOutside = (address: string): boolean => !subnets.some((subnet) => cidrContains(subnet, address));
  for (const { publish, floating = [], backends } of ports.filter(isPublished)) {
    const [published] = [...publish.map((port) => `${port} of the host`), ...floating.map(floatingText)];
    const outside = backends.flatMap(({ addresses }) => addresses).find(isOutside);
    if (outside !== undefined)
      throw invalid(
        `service ${name} cannot have both port ${published} and backend ${outside}`,
        'publish only services whose backends are containers of this host',
      );
  }
}

function isPublished({ publish, floating = [] }: DeclaredPort): boolean {
  return publish.length + floating.length > 0;
}

export function portKey(
  service: ServiceRef,
  { port, protocol }: Pick<DeclaredPort, 'port' | 'protocol'>,
): string {
  return `${serviceKey(service)}:${port}/${protocol}`;
}

/** Returns the key of the service that a port key belongs to. */
export function serviceInPortKey(key: string): string {
  return key.slice(0, key.lastIndexOf(':'));
}

/** Returns the port for pings, which any backend answers. */
export function pingPort(service: KnownService, ports: readonly BalancedPort[]): BalancedPort {
  const ofThisCluster = ports.filter(({ isOnPeers }) => !isOnPeers).flatMap((port) => port.backends);
  const all = ofThisCluster.length > 0 ? ofThisCluster : ports.flatMap((port) => port.backends);
  const backends = new Map(all.map((backend) => [backend.address, backend]));
  return {
    key: `${serviceKey(service)}:0/icmp`,
    name: service.name,
    protocol: 'icmp',
    port: 0,
    hostPorts: [],
    affinitySeconds: 0,
    addresses: service.addresses,
    backends: [...backends.values()].map((backend) => ({ ...backend, port: 0, weight: 1 })),
    ...(all.length > ofThisCluster.length && { isOnPeers: true }),
  };
}

/** Returns what the datapath needs: only backends that take new connections. */
export function balancedPort(
  service: KnownService,
  port: ServicePort,
  states: Pick<BackendStates, 'get'>,
): BalancedPort {
  const usable = port.backends.filter((backend) => isUsable(backend, states));
  const ofPeers = peersInUse(port, states).map(({ address, port: target }) => ({
    address,
    port: target,
    weight: 1,
    isRemote: true as const,
  }));
  return {
    key: portKey(service, port),
    name: service.name,
    protocol: port.protocol,
    addresses: service.addresses,
    port: port.port,
    hostPorts: port.publish,
    affinitySeconds: port.affinitySeconds,
    backends: usable.flatMap(({ addresses, port: target, weight, member }) =>
      addresses.map((address) => ({
        address,
        port: target,
        weight,
        ...(member?.node !== undefined && { isRemote: true as const, acceptsRelay: true as const }),
      })),
    ),
    ...(ofPeers.length > 0 && { backends: ofPeers, isOnPeers: true }),
    ...(isPublished(port) && { relayed: localTargets(port) }),
  };
}

function isUsable({ stateKey, weight }: DeclaredBackend, states: Pick<BackendStates, 'get'>): boolean {
  return weight > 0 && states.get(stateKey) === 'healthy';
}

/** Returns the backends of other clusters that take new connections: none while this cluster has one that does. */
export function peersInUse(
  { backends, peers = [] }: ServicePort,
  states: Pick<BackendStates, 'get'>,
): PeerBackend[] {
  const healthy = peers.filter(({ state }) => state === 'healthy');
  return healthy.length === 0 || backends.some((backend) => isUsable(backend, states)) ? [] : healthy;
}

/**
 * Whether only containers of other hosts declare a port. Such a service gives up a published port on this host when
 * something on this host needs that port.
 */
export function isOfOtherHosts({ origins, backends }: ServicePort): boolean {
  return origins.join() === 'labels' && backends.every(({ member }) => member?.node !== undefined);
}

/** Returns the addresses and ports of all backends that are not containers of other hosts, in any state. */
function localTargets({ backends }: ServicePort): { address: string; port: number }[] {
  return backends
    .filter(({ member }) => member?.node === undefined)
    .flatMap(({ addresses, port }) => addresses.map((address) => ({ address, port })));
}
