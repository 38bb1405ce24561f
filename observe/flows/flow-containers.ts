/**
 * Finds the container behind an address or endpoint number in an event of the datapath, so that `weir observe` can show
 * its name. It knows the containers of this host and those of other hosts ("remotes"). Events are read with a delay, so
 * it remembers stopped containers for a few seconds; otherwise the last events of a short job would have no name.
 *
 * Events name an endpoint by its number, and have 0 for any other end.
 */
import { labelWithoutCredentials } from '../../base/core/index.ts';
import { labelledCluster } from '../../base/identity/index.ts';
import type { Datapath, Endpoint } from '../../network/datapath/index.ts';
import { isOutside } from '../../policy/index.ts';
import type { FlowContainer } from '../flow.ts';
import { namedBy } from '../named-by.ts';

/** A container is forgotten after it has been missing in this many calls of `tick`. */
const KEPT_TICKS = 5;

/** A container of another host. */
interface Remote {
  name: string;
  identity: number;
  labels: readonly string[];
  /** Address of its host. */
  host: string;
}

export interface FlowContainerSources {
  endpoints: Pick<Datapath['endpoints'], 'list' | 'get'>;
  /** Returns the containers of other hosts, by address. */
  remotes: () => ReadonlyMap<string, Remote>;
  /** Name of this host. */
  node: string;
  /** Returns the name of the host with an address. */
  nodeAt: (address: string) => string | undefined;
}

function describe({ name, identity, labels }: Omit<Remote, 'host'>, node: string | undefined): FlowContainer {
  const { isService, subject, project } = namedBy(name, labels);
  const cluster = labelledCluster(labels);
  return {
    name,
    identity,
    labels: labels.map(labelWithoutCredentials),
    ...(node !== undefined && { node }),
    ...(cluster !== undefined && { cluster }),
    ...(project !== undefined && { composeProject: project }),
    ...(isService && { composeService: subject }),
  };
}

export class FlowContainers {
  readonly #sources: FlowContainerSources;
  readonly #byNumber = new Map<number, Endpoint>();
  readonly #byAddress = new Map<string, Endpoint>();
  readonly #byDevice = new Map<number, Endpoint>();
  /** Containers of other hosts that had flows, by address. */
  readonly #remotes = new Map<string, Remote>();
  /** For how many ticks an endpoint or a remote container has been missing. */
  readonly #missing = new WeakMap<object, number>();
  /** Caches the results by endpoint owner or remote container. A change replaces these objects, so no entry gets stale. */
  readonly #described = new WeakMap<object, FlowContainer>();

  constructor(sources: FlowContainerSources) {
    this.#sources = sources;
  }

  /** Indexes the current endpoints. Call it when an endpoint was activated. */
  update(): void {
    for (const endpoint of this.#sources.endpoints.list()) {
      if (this.#byNumber.get(endpoint.endpointId) === endpoint) continue;
      this.#byNumber.set(endpoint.endpointId, endpoint);
      this.#byDevice.set(endpoint.ifindex, endpoint);
      for (const address of endpoint.addresses) this.#byAddress.set(address, endpoint);
    }
  }

  /** Forgets the containers that have been gone for a while. Call it about once a second. */
  tick(): void {
    for (const endpoint of this.#byNumber.values())
      if (!this.#exists(endpoint) && this.#expires(endpoint)) this.#forget(endpoint);
    const current = this.#sources.remotes();
    for (const [address, remote] of this.#remotes)
      if (current.get(address) !== remote && this.#expires(remote)) this.#remotes.delete(address);
  }

  /** Returns the endpoints that have just ended. */
  ended(): Endpoint[] {
    return [...this.#byNumber.values()].filter((endpoint) => !this.#exists(endpoint));
  }

  endpoint(number: number): Endpoint | undefined {
    return this.#byNumber.get(number);
  }

  /** Returns the endpoint that has an address, or else has just had it. */
  endpointAt(address: string): Endpoint | undefined {
    const found = this.#byAddress.get(address);
    return found && (this.#exists(found) || !this.#sources.remotes().has(address)) ? found : undefined;
  }

  deviceName(ifindex: number): string | undefined {
    return this.#byDevice.get(ifindex)?.hostInterface;
  }

  /**
   * Implements `FlowNames.container`. `number` is the endpoint's. The address of a stopped container may have a new user,
   * so that container is returned only if the event has its identity.
   */
  find(number: number, address: string, identity: number): FlowContainer | undefined {
    if (number !== 0) return this.#ofEndpoint(this.#byNumber.get(number));
    const local = this.endpointAt(address);
    if (local === undefined) return this.#ofRemote(address, identity);
    // For a weir network, a container on a bridge is an address outside, which no rule can name otherwise.
    if (local.isBridged && isOutside(identity)) return undefined;
    return this.#exists(local) || local.owner?.identity === identity ? this.#ofEndpoint(local) : undefined;
  }

  #ofEndpoint(endpoint: Endpoint | undefined): FlowContainer | undefined {
    const owner = endpoint?.owner;
    if (owner === undefined) return undefined;
    const known = this.#described.get(owner);
    if (known !== undefined) return known;
    const container = describe({ ...owner, name: owner.containerName }, this.#sources.node);
    this.#described.set(owner, container);
    return container;
  }

  #ofRemote(address: string, identity: number): FlowContainer | undefined {
    const current = this.#sources.remotes().get(address);
    if (current !== undefined) this.#remotes.set(address, current);
    const remote = this.#remotes.get(address);
    if (remote === undefined || (current === undefined && remote.identity !== identity)) return undefined;
    const known = this.#described.get(remote);
    // Describe a container again if the name of its host was not known yet.
    if (known !== undefined && (known.node ?? known.cluster) !== undefined) return known;
    const node = this.#sources.nodeAt(remote.host);
    if (known !== undefined && node === undefined) return known;
    const container = describe(remote, node);
    this.#described.set(remote, container);
    return container;
  }

  #exists(endpoint: Endpoint): boolean {
    return this.#sources.endpoints.get(endpoint.key) === endpoint;
  }

  /** Counts another tick in which a container is missing, and returns whether it is time to forget it. */
  #expires(container: object): boolean {
    const ticks = (this.#missing.get(container) ?? 0) + 1;
    this.#missing.set(container, ticks);
    return ticks >= KEPT_TICKS;
  }

  #forget(endpoint: Endpoint): void {
    this.#byNumber.delete(endpoint.endpointId);
    if (this.#byDevice.get(endpoint.ifindex) === endpoint) this.#byDevice.delete(endpoint.ifindex);
    for (const address of endpoint.addresses)
      if (this.#byAddress.get(address) === endpoint) this.#byAddress.delete(address);
  }
}
