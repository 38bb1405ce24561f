/**
 * Makes each container on one of Docker's bridges an endpoint. It takes the steps that dockerd asks of a network driver,
 * but from the outside: it sees a new port, finds its container in Docker's records, lets it join, and admits the port.
 * The gate holds the port back until then.
 *
 * An endpoint ends with its port, and not with its record, so containers keep their rules while dockerd is away. A
 * container that cannot join, as with a mistake in its labels, stays behind the gate and is tried again.
 */
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import {
  prefixAround,
  describeError,
  Groups,
  ipFamily,
  type Listeners,
  type Log,
  monotonicClock,
} from '../../base/core/index.ts';
import { BridgePhase } from '../../bpf/index.ts';
import type { BridgeEndpoint, BridgeRecords, DockerBridge } from '../../driver/index.ts';
import {
  ADMITTED,
  type BridgePort,
  BridgePorts,
  type Datapath,
  type DockerSettings,
} from '../../network/datapath/index.ts';
import {
  type Container,
  type Endpoints,
  namesNetwork,
  type Networks,
  type PolicyLabels,
  type Runtime,
} from '../../network/endpoint/index.ts';
import { wakeNeighbours } from './gate.ts';
import { checkedOptions } from './options.ts';
import type { FoundPort, HostPorts } from './ports.ts';

const EXEC_ROOT = '/var/run/docker';
/** The time after which a container that could not join is tried again. A missing secret or preset may exist by then. */
const RETRY_MS = 5_000;

export interface ContainerSources {
  datapath: Datapath;
  endpoints: Endpoints;
  networks: Networks;
  policyLabels: PolicyLabels;
  runtime: Runtime;
  dockerd: DockerSettings;
  onStarting: Listeners;
  /** Keeps the DNS queries in these network namespaces from Docker's server, which could forward them past the gate. */
  holdQueries: (sandboxes: readonly string[]) => void;
  log: Log;
}

/** A port that the gate holds back. */
export interface Waiting {
  device: string;
  /** Monotonic milliseconds. */
  since: number;
  /** Undefined while Docker has no record of the port. */
  endpoint?: BridgeEndpoint | undefined;
  /** Why its container cannot join. */
  refusal?: { reason: string; at: number };
}

interface Identified {
  port: BridgePort;
  endpoint: BridgeEndpoint;
}

export class BridgedContainers {
  /** The ports with Docker's names on other bridges than Docker's. */
  foreign: string[] = [];
  readonly #sources: ContainerSources;
  readonly #ports: BridgePorts;
  /** The admitted ports by name, each with the ID of Docker's endpoint. */
  readonly #admitted = new Map<string, string>();
  readonly #waiting = new Map<string, Waiting>();
  /** The containers that are joining, by their network namespace. */
  readonly #joining = new Map<string, Promise<void>>();
  #preparing: Promise<void> | undefined;

  constructor(sources: ContainerSources) {
    this.#sources = sources;
    this.#ports = new BridgePorts(sources.datapath);
    this.#ports.prepare();
    for (const { port, key, state } of sources.endpoints.list())
      if (port && state === 'ready' && this.#ports.isAdmitted(port)) this.#admitted.set(port.name, key);
  }

  get waiting(): Waiting[] {
    return [...this.#waiting.values()];
  }

  /** Removes the endpoints whose ports have gone. */
  async removeEnded(host: HostPorts): Promise<void> {
    const { datapath, endpoints } = this.#sources;
    const ports = host.list();
    for (const known of [this.#admitted, this.#waiting])
      for (const name of known.keys()) if (!ports.has(name)) known.delete(name);
    // An endpoint also begins anew if its bridge has got another MAC address.
    const ended = datapath.endpoints
      .list()
      .filter(
        ({ isBridged, hostInterface, gatewayMac }) =>
          isBridged && ports.get(hostInterface)?.port.gatewayMac !== gatewayMac,
      );
    for (const { hostInterface } of ended) this.#admitted.delete(hostInterface);
    await Promise.all(ended.map(({ key }) => endpoints.remove(key)));
    // Another program may have changed the group of a port, which closes the gate for it.
    for (const { port, link } of ports.values())
      if (this.#admitted.has(port.name) && link.group !== ADMITTED && !this.#ports.isAdmitted(port))
        this.#admitted.delete(port.name);
  }

  /** Begins to connect the containers of new ports. A slow one delays no other. */
  connectNew(host: HostPorts, records: BridgeRecords | undefined): void {
    const admitted = new Set(this.#admitted.values());
    const others = records && {
      ...records,
      endpoints: records.endpoints.filter(({ id }) => !admitted.has(id)),
    };
    const found = host.find(this.#admitted, others, (each) =>
      this.#sources.runtime.namespaceOf(this.#sandboxOf(each)),
    );
    // Without Docker's records, a port keeps its kind.
    const isForeign = ({ port, ...each }: FoundPort): boolean =>
      records ? each.isForeign : this.foreign.includes(port.name);
    this.foreign = found.filter(isForeign).map(({ port }) => port.name);
    for (const name of this.foreign) this.#waiting.delete(name);
    const due = new Groups<string, Identified>();
    for (const { port, endpoint } of found.filter((each) => !isForeign(each)))
      if (this.#noteWaiting(port, endpoint) && endpoint) due.add(endpoint.sandbox, { port, endpoint });
    this.#holdQueries();
    for (const sandbox of due.keys().filter((each) => !this.#joining.has(each)))
      this.#joining.set(
        sandbox,
        this.#connect(due.get(sandbox), records?.bridges ?? []).finally(() => this.#joining.delete(sandbox)),
      );
  }

  /** Resolves when the containers that are joining now are admitted or refused. */
  async settled(): Promise<void> {
    await Promise.all(this.#joining.values());
  }

  /** Removes the bridges that Docker no longer has. */
  async removeBridges(kept: readonly DockerBridge[]): Promise<void> {
    const { datapath, networks } = this.#sources;
    for (const { id } of networks.bridges())
      if (
        !kept.some((bridge) => bridge.id === id) &&
        !datapath.endpoints.list().some(({ networkId }) => networkId === id)
      )
        await networks.removeBridge(id);
  }

  /** The gate does not exist yet while the rules are turned on. */
  get #hasGate(): boolean {
    return this.#sources.datapath.object.maps.bridges.get(0)?.phase === BridgePhase.PHASE_ENFORCING;
  }

  /** Holds the queries of the containers behind the gate. */
  #holdQueries(): void {
    if (!this.#hasGate) return;
    this.#sources.holdQueries(
      this.waiting.flatMap(({ endpoint }) => (endpoint?.containerId ? this.#sandboxOf(endpoint) : [])),
    );
  }

  /** Sets up DNS and relays in the containers that have joined, once for all that join together. */
  #prepare(): Promise<void> {
    return (this.#preparing ??= setImmediate().then(() => {
      this.#preparing = undefined;
      this.#sources.onStarting.emit();
    }));
  }

  /** Notes that a port waits. Returns whether to try it now. */
  #noteWaiting({ name: device }: BridgePort, endpoint: BridgeEndpoint | undefined): boolean {
    const now = monotonicClock.now();
    const waiting = { device, since: now, ...this.#waiting.get(device), ...(endpoint && { endpoint }) };
    this.#waiting.set(device, waiting);
    return waiting.refusal === undefined || now - waiting.refusal.at >= RETRY_MS;
  }

  /** Returns the path by which dockerd names a network namespace to the driver, so that a container on both has one. */
  #sandboxOf({ sandbox }: BridgeEndpoint): string {
    return join(this.#sources.dockerd.current().execRoot ?? EXEC_ROOT, 'netns', sandbox);
  }

  /** Connects the new ports of one container. They are admitted together, when its identity has all their networks. */
  async #connect(ports: readonly Identified[], bridges: readonly DockerBridge[]): Promise<void> {
    const { datapath } = this.#sources;
    try {
      let container: Container | undefined;
      for (const each of ports)
        if (each.endpoint.containerId !== undefined) container = await this.#join(each);
      if (container !== undefined && this.#lacksOptions(container, bridges)) return;
      await this.#prepare();
      for (const { port, endpoint } of ports) {
        // A step of a build has no labels, and passes without the programs.
        if (endpoint.containerId === undefined) datapath.netlink.setGroup(port.ifindex, ADMITTED);
        else await this.#ports.admit(port);
        if (this.#hasGate) wakeNeighbours(datapath.netlink, port.ifindex, endpoint.addresses);
        this.#admitted.set(port.name, endpoint.id);
        this.#waiting.delete(port.name);
      }
    } catch (error) {
      await this.#refuse(
        ports.filter(({ port }) => !this.#admitted.has(port.name)),
        describeError(error),
      );
    }
  }

  /**
   * Whether a container has yet to join a bridge with weir's options. Their rules restrict all its ports, which Docker
   * creates one after the other.
   */
  #lacksOptions({ id: containerId, networks }: Container, bridges: readonly DockerBridge[]): boolean {
    const joined = new Set(
      this.#sources.endpoints.ofContainer(containerId).map(({ networkId }) => networkId),
    );
    return bridges
      .filter(({ id, options }) => !joined.has(id) && Object.keys(options).length > 0)
      .some((bridge) => networks.some((text) => namesNetwork(text, bridge)));
  }

  async #join({ port, endpoint }: Identified): Promise<Container> {
    const { endpoints, networks, policyLabels, runtime } = this.#sources;
    const { id: endpointId, bridge, addresses, mac } = endpoint;
    const [networkId, sandbox] = [bridge.id, this.#sandboxOf(endpoint)];
    const container =
      (await runtime.containerIn(sandbox)) ?? (await runtime.identify(networkId, endpointId)).container;
    const { policy, ignored } = await checkedOptions(endpoint, policyLabels);
    await networks.addBridge({ ...toNetwork(bridge), policy, ignored });
    await endpoints.create({ networkId, endpointId, addresses, mac, port });
    await endpoints.join({ networkId, endpointId, sandbox, container });
    return container;
  }

  async #refuse(ports: readonly Identified[], reason: string): Promise<void> {
    const { endpoints, log } = this.#sources;
    await Promise.allSettled(ports.map(({ endpoint }) => endpoints.remove(endpoint.id)));
    for (const { port, endpoint } of ports) {
      const waiting = this.#waiting.get(port.name);
      if (waiting === undefined || !this.#ports.exists(port)) continue;
      if (waiting.refusal?.reason !== reason)
        log.warn('a container on a bridge stays cut off', { container: endpoint.name, reason });
      waiting.refusal = { reason, at: monotonicClock.now() };
    }
  }
}

function toNetwork({ id, name, internal, prefixes }: DockerBridge): Parameters<Networks['addBridge']>[0] {
  const gateways = prefixes.map((prefix) => prefix.split('/')[0]!);
  const [gateway4, gateway6] = [4, 6].map((family) => gateways.find((each) => ipFamily(each) === family));
  const pools = prefixes.map((prefix, at) => prefixAround(gateways[at]!, Number(prefix.split('/')[1])).text);
  return { id, name, internal, pools, ...(gateway4 && { gateway4 }), ...(gateway6 && { gateway6 }) };
}
