/**
 * Lets a load-balanced service fail over to another cluster of the mesh while it has no healthy backend in this
 * cluster. For that, this file collects the backends that one other cluster (a "peer") has for each service port. They
 * are its containers on mesh networks, the networks that connected clusters share.
 *
 * That cluster may have thousands, so only a limited number is used. The time that a change takes depends on these
 * limits, and not on the number of containers. services.ts calls `set` for each container that has changed, and then
 * `flush`, which writes the affected services.
 */
import { ipFamily } from '../../base/core/index.ts';
import {
  serviceKey,
  type LabelledPort,
  type PeerBackend,
  type PeerPort,
  type ServiceRef,
} from '../../network/service/index.ts';
import { type Declared, readDeclaration } from './declaration.ts';
import type { PeerContainer } from './peer-view.ts';

/**
 * @limit services | service ports that one other cluster of a [mesh](mesh.md#services) offers, over all its services |
 * A container there that declares a further port is not used as a backend, and `weir status` warns. With more than 4
 * connected clusters, the limit is 2,048 divided by their number.
 */
const MAX_PORTS = 512;
/**
 * @limit services | ports of one service that another cluster of a mesh offers | A container there that declares a
 * further port is not used as a backend, and `weir status` warns.
 */
const MAX_SERVICE_PORTS = 32;
/**
 * @limit services | backends that a host uses in all other clusters of a mesh together, counted separately for IPv4 and
 * IPv6 | The limit is divided equally among the clusters, and each cluster's part among its service ports. A further
 * backend is used only when one of the chosen ones fails.
 */
const MAX_BACKENDS = 2048;
/**
 * @limit services | backends that a host uses for one service port in one other cluster of a mesh, counted separately
 * for IPv4 and IPv6 | A further backend is used only when one of the chosen ones fails.
 */
const MAX_PORT_BACKENDS = 256;

export interface PeerBackendsOptions {
  cluster: string;
  /** Called with all ports of a service that has changed. */
  write: (service: ServiceRef, ports: readonly PeerPort[]) => void;
}

/** A container of the other cluster that may become a backend. `networkId` is this host's ID for its network. */
export interface Candidate {
  container: PeerContainer;
  networkId: string;
  /** Whether its state is unknown, because its host or agent does not answer. */
  isLost: boolean;
}

/** Backends by address. */
type Group = Map<string, PeerBackend>;

interface Port extends Pick<PeerPort, 'port' | 'protocol'> {
  /** The backends by address, in three groups: the healthy ones of each address family, and all others. */
  groups: Record<4 | 6 | 'unusable', Group>;
}

interface Service {
  ref: ServiceRef;
  ports: Map<string, Port>;
}

export class PeerBackends {
  readonly #options: PeerBackendsOptions;
  /** The services by "NETWORK-ID/NAME". */
  readonly #services = new Map<string, Service>();
  readonly #changed = new Set<Service>();
  /**
   * For each address, the ports of services for which it is a backend. `id` is the key in `Service.ports`, such as
   * "80/tcp".
   */
  readonly #portsOf = new Map<string, { service: Service; id: string; port: Port }[]>();
  /** The containers that declare a service but are no backends, by address. */
  readonly #refused = new Map<string, { candidate: Candidate; reason: string }>();
  /** The addresses that were refused because of a limit. */
  readonly #refusedAtLimit = new Map<string, Candidate>();
  /** Whether a port was removed since the last `review`. */
  #hasNewRoom = false;
  #portCount = 0;
  /** This cluster's part of `MAX_BACKENDS`. */
  #budget = MAX_BACKENDS;
  /** The number of backends that each port may have in each of its groups: the budget, divided among the ports. */
  #perPort = 0;

  constructor(options: PeerBackendsOptions) {
    this.#options = options;
  }

  get services(): ServiceRef[] {
    return Array.from(this.#services.values(), ({ ref }) => ref);
  }

  /** The reason why the first refused container is not a backend, with the number of further refused addresses. */
  get problem(): string | undefined {
    const [first] = this.#refused.values();
    if (first === undefined) return undefined;
    const more = this.#refused.size > 1 ? ` (and ${this.#refused.size - 1} more addresses)` : '';
    const name = JSON.stringify(first.candidate.container.name);
    return `container ${name} of cluster ${this.#options.cluster} is no backend: ${first.reason}${more}`;
  }

  /** Sets the container that has an address, or none. `flush` writes the change. */
  set(address: string, candidate: Candidate | undefined): void {
    this.#remove(address);
    if (candidate?.container.backend === undefined) return;
    const declared = readDeclaration(candidate.container.backend);
    if (typeof declared === 'string') return void this.#refused.set(address, { candidate, reason: declared });
    const reason = this.#findLimit(candidate.networkId, declared.ports);
    if (reason === undefined) return this.#add(address, candidate, declared);
    this.#refused.set(address, { candidate, reason });
    this.#refusedAtLimit.set(address, candidate);
  }

  /**
   * Tries the refused containers again if there is room now. `clusters` is the number of clusters that share the limit
   * of backends.
   */
  review(clusters: number): void {
    const budget = Math.floor(MAX_BACKENDS / Math.max(1, clusters));
    const shouldRetry = this.#hasNewRoom || budget > this.#budget;
    this.#budget = budget;
    this.#hasNewRoom = false;
    if (shouldRetry)
      for (const [address, candidate] of [...this.#refusedAtLimit]) this.set(address, candidate);
  }

  /** Calls `write` for each service that has changed, or for all services if `#perPort` has changed. */
  flush(): void {
    // The limit for each port is rounded down to a power of two, so that a new port seldom changes it for all others.
    const share = 2 ** Math.floor(Math.log2(Math.max(1, this.#budget / Math.max(1, this.#portCount))));
    const before = this.#perPort;
    this.#perPort = Math.min(share, MAX_PORT_BACKENDS);
    if (this.#perPort !== before) for (const service of this.#services.values()) this.#changed.add(service);
    for (const service of this.#changed) {
      this.#changed.delete(service);
      if (service.ports.size === 0) this.#services.delete(serviceKey(service.ref));
      this.#options.write(
        service.ref,
        Array.from(service.ports.values(), (port) => choosePeerPort(port, this.#perPort)),
      );
    }
  }

  /** Returns which limit these ports would exceed, as a message, or undefined if they fit. */
  #findLimit(networkId: string, ports: readonly LabelledPort[]): string | undefined {
    const knownOf = (name: string): Service['ports'] | undefined =>
      this.#services.get(serviceKey({ networkId, name }))?.ports;
    const added = ports.filter((port) => knownOf(port.name)?.has(portId(port)) !== true);
    const limit = Math.min(MAX_PORTS, this.#budget);
    if (added.length > 0 && this.#portCount + added.length > limit)
      return `the services of that cluster have more than ${limit} ports`;
    const full = added.find(
      ({ name }) =>
        (knownOf(name)?.size ?? 0) + added.filter((each) => each.name === name).length > MAX_SERVICE_PORTS,
    );
    return full && `service ${full.name} has more than ${MAX_SERVICE_PORTS} ports`;
  }

  #add(address: string, { container, networkId, isLost }: Candidate, declared: Declared): void {
    const { cluster, node, name } = container;
    const state = isLost ? 'unhealthy' : declared.state;
    const places = declared.ports.map((each) => {
      const service = this.#findService({ networkId, name: each.name });
      const port = this.#findPort(service, each);
      const backend = { cluster, node, container: name, address, port: each.targetPort, state };
      port.groups[state === 'healthy' ? ipFamily(address) : 'unusable'].set(address, backend);
      this.#changed.add(service);
      return { service, id: portId(each), port };
    });
    this.#portsOf.set(address, places);
  }

  #findService(ref: ServiceRef): Service {
    const key = serviceKey(ref);
    const service = this.#services.get(key) ?? { ref, ports: new Map() };
    this.#services.set(key, service);
    return service;
  }

  #findPort({ ports }: Service, declared: LabelledPort): Port {
    const known = ports.get(portId(declared));
    if (known !== undefined) return known;
    const groups: Port['groups'] = { 4: new Map(), 6: new Map(), unusable: new Map() };
    const port = { port: declared.port, protocol: declared.protocol, groups };
    ports.set(portId(declared), port);
    this.#portCount++;
    return port;
  }

  #remove(address: string): void {
    this.#refused.delete(address);
    this.#refusedAtLimit.delete(address);
    for (const { service, id, port } of this.#portsOf.get(address) ?? []) {
      const groups = Object.values(port.groups);
      for (const group of groups) group.delete(address);
      this.#changed.add(service);
      if (groups.some(({ size }) => size > 0)) continue;
      service.ports.delete(id);
      this.#portCount--;
      this.#hasNewRoom = true;
    }
    this.#portsOf.delete(address);
  }
}

function portId({ port, protocol }: LabelledPort): string {
  return `${port}/${protocol}`;
}

/** Returns a port with at most `share` backends of each group. */
function choosePeerPort({ port, protocol, groups }: Port, share: number): PeerPort {
  return { port, protocol, backends: Object.values(groups).flatMap((group) => firstBackends(group, share)) };
}

function firstBackends(group: Group, count: number): PeerBackend[] {
  const backends: PeerBackend[] = [];
  for (const backend of group.values()) if (backends.push(backend) === count) break;
  return backends;
}
