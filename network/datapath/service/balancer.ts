/**
 * The BPF programs choose a service's backend for each new connection, and this file writes the maps from which they
 * choose, one port of a service at a time. It also binds the ports of the host on which a service is published ("holds"
 * them), so that no other process takes them.
 *
 * One port can have several frontends, of these kinds: the service's virtual address (`own`), an address of the host, a
 * floating address, or an external address of a Kubernetes Service. Each frontend refers by an id to a "set", a list of
 * backends. A backend fills positions in it in proportion to its weight.
 *
 * A set takes many writes, and no packet may see half of one. So sets are never changed. The new set is written under a
 * new id, one write points each frontend to it, and then the old set is deleted.
 *
 * For example, port 80 of a service refers to set 7 with two backends, and a third replica starts. The balancer writes
 * set 8 with three positions, changes the frontend to set 8, and deletes set 7. Open connections keep their backends.
 */
import { type Family, ipFamily, Listeners, UserError } from '../../../base/core/index.ts';
import type { HostPort } from '../../../base/kernel/index.ts';
import { type Maps, type Service as MapEntry, ServiceFlag, type ServiceKey } from '../../../bpf/index.ts';
import { servicePeer } from '../../../policy/index.ts';
import { configureExternal } from '../config.ts';
import type { Ipcache } from '../policy/ipcache.ts';
import { BackendNumbers, isBalanced } from './backend-numbers.ts';
import type { BalancedPort } from './balanced-port.ts';
import type { ConnectedSockets } from './connected-sockets.ts';
import type { Frontend } from './frontend.ts';
import {
  backendsAt,
  listPortFrontends,
  type PortFrontend,
  backendSetKey,
  PROTOCOL,
} from './port-frontends.ts';
import { ANY, isWildcard } from './port-table.ts';
import { PublicPorts } from './public-ports.ts';
import { type Relayed, RelayedBackends } from './relayed-backends.ts';
import { spreadByWeight } from './weights.ts';

export interface BalancerOptions {
  maps: Pick<Maps, 'service' | 'backend' | 'relayed' | 'config'>;
  ipcache: Pick<Ipcache, 'services' | 'addService' | 'remove'>;
  /** Reserves a port of the host. Throws UserError PORT_IN_USE if a container or process has it. */
  reserve: (port: HostPort, owner: string) => Disposable;
  /** Aborts the host's UDP sockets whose Kubernetes backend is gone. It is closed with the balancer. */
  sockets?: ConnectedSockets;
  hasIpv6: boolean;
  /** Whether the host has `host-routing: direct`. */
  skipsStack?: boolean;
  /** Whether an address belongs to a container of weir's networks. */
  isContainer: (address: string) => boolean;
}

interface BackendSet {
  id: number;
  slots: number;
  /** The number of positions whose backends are on other hosts. These positions come last. */
  far: number;
  /** The address family of the backends. */
  family: Family;
}

/** One port of a service, and what was written and reserved for it. */
interface Entry {
  port: BalancedPort;
  id: number;
  portFrontends: PortFrontend[];
  /** The backends in the map, by `backendSetKey`. */
  sets: Map<string, BackendSet>;
  /** The sockets that keep other processes from binding its ports of the host. */
  held: HeldPorts;
  /** The frontends other than the service's own addresses. */
  published: Frontend[];
}

/** The lowest id of a service's port. Published ports have smaller ones. */
const FIRST_ID = 65_536;
/** The ports that take DNS queries; 0 stands for all. */
const DNS_PORTS = [53, 0];
const NONE_HELD: HeldPorts = new Map();
const TICK_NS = 2 ** 30;

/** Converts seconds to the datapath's unit of time, 2^30 ns. */
function toTicks(seconds: number): number {
  return Math.ceil((seconds * 1e9) / TICK_NS);
}

/** Returns the backends on this host to which other hosts may forward clients of their published ports. */
function relayedBackends({ protocol, relayed = [], floating = [] }: BalancedPort): Relayed {
  const keys =
    protocol === 'icmp' ? [] : relayed.map((target) => ({ ...target, protocol: PROTOCOL[protocol] }));
  return { keys, isFloating: floating.length > 0 };
}

export class Balancer {
  /** Called after a port with ports of the host has changed. */
  readonly onPublished = new Listeners();
  /** Called after a port has been added or removed, or has got other addresses. */
  readonly onAddresses = new Listeners();
  /** Called instead of `onPublished` for a port with Kubernetes' rules, with its old and its new frontends. */
  readonly onExposed = new Listeners<[before: readonly Frontend[], now: readonly Frontend[]]>();
  readonly #options: BalancerOptions;
  readonly #entries = new Map<string, Entry>();
  readonly #numbers: BackendNumbers;
  readonly #relayed: RelayedBackends;
  readonly #public: PublicPorts;
  /** What `frontends` returns, by key. */
  readonly #hostFrontends = new Map<string, Frontend[]>();
  /** What `forDns` returns, by key. */
  readonly #forDns = new Map<string, BalancedPort>();
  /** Number of ports that use an address. */
  readonly #addressUses = new Map<string, number>();
  #lastId = FIRST_ID - 1;
  #lastSet: number;

  constructor(options: BalancerOptions) {
    this.#options = options;
    this.#numbers = new BackendNumbers(options.maps);
    this.#relayed = new RelayedBackends(options.maps.relayed);
    const isInternal = (address: string): boolean =>
      this.#addressUses.has(address) || options.isContainer(address);
    this.#public = new PublicPorts({ map: options.maps.service, isInternal });
    this.#lastSet = this.#numbers.lastSet;
  }

  list(): (BalancedPort & { id: number })[] {
    return [...this.#entries.values()].map(({ port, id }) => ({ ...port, id }));
  }

  /** Returns the ports of the host that lead to services, without node ports and external addresses. */
  frontends(): Frontend[] {
    return [...this.#hostFrontends.values()].flat();
  }

  /** Returns the ports that a query to port 53 of some address may reach. */
  forDns(): BalancedPort[] {
    return [...this.#forDns.values()];
  }

  /** Returns the node ports of Kubernetes. */
  nodePorts(): Frontend[] {
    const all = [...this.#entries.values()].flatMap(({ published }) => published);
    return all.filter(({ isKubernetes, address }) => isKubernetes && isWildcard(address));
  }

  /** Returns `port` unchanged. Throws UserError PORT_IN_USE if a service has it on an external address. */
  requireUnused(port: HostPort): HostPort {
    const { address, port: number, protocol } = port;
    if (!this.#public.isExternal({ address, port: number, protocol: PROTOCOL[protocol] })) return port;
    throw new UserError(
      'PORT_IN_USE',
      `port ${number}/${protocol} of ${address} is in use by a Service of Kubernetes`,
    );
  }

  /**
   * Writes a new or changed port. Throws UserError PORT_IN_USE if a port of the host is taken, SERVICE_ROUTING,
   * BACKENDS_EXHAUSTED or MapFullError; nothing has changed then.
   */
  set(port: BalancedPort): void {
    const before = this.#entries.get(port.key);
    if (before !== undefined && JSON.stringify(before.port) === JSON.stringify(port)) return;
    const portFrontends = listPortFrontends(port, this.#options.hasIpv6);
    this.#requireAccepted(port, portFrontends);
    const held = this.#reserveHostPorts(port, before?.held);
    const id = before?.id ?? ++this.#lastId;
    const entry: Entry = { port, id, held, portFrontends, sets: new Map(), published: [] };
    const keys = portFrontends.map(({ key }) => key);
    if (before === undefined) this.#numbers.adopt(port.key, keys);
    // A port of the host was given up. With new backend numbers, clients with affinity do not keep these backends when
    // another service gets that port.
    else if (before.port.hostPorts.some((each) => !port.hostPorts.includes(each)))
      this.#numbers.release(port.key);
    try {
      this.#relayed.add(relayedBackends(port));
      this.#write(entry);
    } catch (error) {
      this.#discard(entry, before);
      throw error;
    }
    entry.published = portFrontends.flatMap((frontend) =>
      frontend.kind === 'own' ? [] : this.#toFrontend(frontend, port),
    );
    this.#entries.set(port.key, entry);
    this.#useAddresses(port, 1);
    if (before !== undefined) this.#removeOldState(before, entry);
    this.#announce(port.key, before, entry);
    if (addressKey(before?.port) !== addressKey(port)) this.onAddresses.emit();
  }

  /** Removes what an incomplete write has left. `before` stays in force. */
  #discard(entry: Entry, before: Entry | undefined): void {
    const { maps } = this.#options;
    this.#deleteBackends(entry);
    const kept = new Set(before?.portFrontends.map(({ key }) => JSON.stringify(key)));
    maps.service.deleteAll(
      entry.portFrontends.map(({ key }) => key).filter((key) => !kept.has(JSON.stringify(key))),
    );
    if (before === undefined) this.#numbers.release(entry.port.key);
    else {
      this.#numbers.activate(entry.port.key, before.port.backends);
      this.#writeFrontends(before);
    }
    releaseHeld(entry.held, before?.held);
  }

  #deleteBackends({ port, sets }: Entry): void {
    this.#relayed.remove(relayedBackends(port));
    for (const { id, slots } of sets.values())
      this.#options.maps.backend.deleteAll(
        Array.from({ length: slots }, (_, position) => ({ service: id, slot: position })),
      );
  }

  /** Removes a port. Idempotent. */
  remove(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#removeOldState(entry);
    this.#numbers.release(key);
    this.#announce(key, entry, undefined);
    this.onAddresses.emit();
  }

  /** Deletes what an earlier process left and nothing has set since. */
  sweep(): void {
    const { maps, ipcache } = this.#options;
    const entries = [...this.#entries.values()];
    const known = new Set(
      entries.flatMap(({ portFrontends }) => portFrontends.map(({ key }) => JSON.stringify(key))),
    );
    const isLeaked = ([key, { flags }]: [ServiceKey, MapEntry]): boolean =>
      isBalanced(flags) && !known.has(JSON.stringify(key));
    maps.service.deleteAll([...maps.service.entries()].filter(isLeaked).map(([key]) => key));
    const sets = new Set(entries.flatMap((entry) => [...entry.sets.values()].map(({ id }) => id)));
    this.#numbers.sweep(sets);
    this.#relayed.sweep();
    configureExternal(
      maps.config,
      entries.some(({ port }) => port.external?.[0] !== undefined),
    );
    for (const address of ipcache.services) if (!this.#addressUses.has(address)) ipcache.remove(address);
    this.#options.sockets?.noteChange();
  }

  /** Closes the sockets that reserve ports of the host; the services stay active. */
  close(): void {
    this.#options.sockets?.close();
    for (const { held } of this.#entries.values()) releaseHeld(held);
  }

  /** Writes the backends, then the frontends that refer to them. */
  #write(entry: Entry): void {
    const { maps } = this.#options;
    const { port, portFrontends, sets } = entry;
    if (port.external?.[0] !== undefined) configureExternal(maps.config, true);
    for (const frontend of portFrontends) {
      if (sets.has(backendSetKey(frontend))) continue;
      const all = spreadByWeight(backendsAt(frontend, port, this.#options.isContainer));
      const family = all[0] === undefined ? frontend.family : ipFamily(all[0].address);
      const [remoteBackends = [], localBackends = []] = [true, false].map((isFar) =>
        all.filter(({ isRemote = false }) => isRemote === isFar),
      );
      const ordered = [...localBackends, ...remoteBackends];
      const id = ++this.#lastSet;
      const backends = ordered.map(({ address, port: target }, position) => {
        const number = this.#numbers.of(port.key, { address, port: target });
        return [
          { service: id, slot: position },
          { address, port: target, number },
        ] as const;
      });
      sets.set(backendSetKey(frontend), { id, slots: ordered.length, far: remoteBackends.length, family });
      maps.backend.setAll(backends);
    }
    this.#writeFrontends(entry);
    this.#numbers.activate(port.key, port.backends);
  }

  #writeFrontends({ port, portFrontends, sets }: Entry): void {
    this.#options.maps.service.setAll(
      portFrontends.map((frontend) => [
        frontend.key,
        this.#mapValue(port, frontend, sets.get(backendSetKey(frontend))!),
      ]),
    );
  }

  /**
   * Returns a frontend's map entry. The map is shared with the published ports of containers, for which `address` and
   * `port` are the target. For a service they mean something else: `address` is 0.0.0.0 or ::, and gives the family of
   * the backends. `port` is the number of positions whose backends are on other hosts.
   */
  #mapValue(port: BalancedPort, { kind }: PortFrontend, { id, slots, far, family }: BackendSet): MapEntry {
    const address = ANY[family];
    const affinity = toTicks(port.affinitySeconds);
    const flags =
      ServiceFlag.SERVICE_BALANCED |
      (port.isKubernetes ? ServiceFlag.SERVICE_KUBERNETES : 0) |
      (port.isOnPeers && kind === 'own' ? ServiceFlag.SERVICE_MESH : 0) |
      (kind === 'external' ? ServiceFlag.SERVICE_EXTERNAL : 0);
    return { address, port: far, flags, id, slots, affinity };
  }

  /** Removes the old state of a port, except for the frontends and sockets that `next` still uses. */
  #removeOldState(entry: Entry, next?: Entry): void {
    const { maps } = this.#options;
    const kept = new Set(next?.portFrontends.map(({ key }) => JSON.stringify(key)));
    maps.service.deleteAll(
      entry.portFrontends.map(({ key }) => key).filter((key) => !kept.has(JSON.stringify(key))),
    );
    this.#deleteBackends(entry);
    this.#useAddresses(entry.port, -1);
    releaseHeld(entry.held, next?.held);
  }

  /** Counts how many ports use each address of a service. The first adds it to the ipcache, and the last removes it. */
  #useAddresses({ addresses, isKubernetes, name }: BalancedPort, change: 1 | -1): void {
    const { ipcache } = this.#options;
    for (const address of addresses) {
      const uses = (this.#addressUses.get(address) ?? 0) + change;
      if (uses === 0) {
        this.#addressUses.delete(address);
        ipcache.remove(address);
        continue;
      }
      this.#addressUses.set(address, uses);
      if (change === -1) continue;
      const peers = { address: servicePeer(address), ...(name !== undefined && { name: servicePeer(name) }) };
      ipcache.addService(address, isKubernetes, peers);
    }
  }

  /**
   * @error SERVICE_ROUTING A Kubernetes Service has a node port or an external address, but the agent runs with
   * `host-routing: direct`, which supports neither. The Service's ClusterIP still works. To use the others, start the
   * agent with `host-routing: auto`.
   */
  #requireAccepted(port: BalancedPort, portFrontends: readonly PortFrontend[]): void {
    if (this.#options.skipsStack && port.isKubernetes && portFrontends.some(({ kind }) => kind !== 'own'))
      throw new UserError(
        'SERVICE_ROUTING',
        'node ports and external addresses do not work with host-routing: direct',
        {
          hint: 'start the agent with host-routing: auto',
        },
      );
    this.#public.requireFree(port, portFrontends);
  }

  /**
   * Describes a frontend for the nftables rules, which handle the clients from other machines. These clients get the
   * backends on this host if there are any. On a floating address or a port of Kubernetes, they get those of all hosts.
   */
  #toFrontend(frontend: PortFrontend, port: BalancedPort): Frontend {
    const { key, kind, sourceRanges } = frontend;
    const { affinitySeconds, isKubernetes, outsideBackends: backends = port.backends } = port;
    const usable = backendsAt(frontend, { ...port, backends }, this.#options.isContainer);
    const localBackends =
      kind === 'floating' || isKubernetes ? [] : usable.filter(({ isRemote }) => !isRemote);
    const chosen = localBackends.length > 0 ? localBackends : usable;
    const ordered = kind === 'floating' ? chosen : [...new Set(spreadByWeight(chosen))];
    const targets = ordered.map(({ address, port: backendPort, weight }) => ({
      address,
      port: backendPort || key.port,
      weight,
    }));
    const isDropped =
      targets.length === 0 && backendsAt(frontend, port, this.#options.isContainer).length > 0;
    return {
      ...key,
      targets,
      affinitySeconds,
      ...(kind === 'floating' && { isFloating: true }),
      ...(isKubernetes && { isKubernetes }),
      ...(isDropped && { isDropped }),
      ...(sourceRanges && { sourceRanges }),
    };
  }

  /** Updates the lookup tables after a port was added (no `before`), changed, or removed (no `now`). */
  #updateIndexes(key: string, before: Entry | undefined, now: Entry | undefined): void {
    const { portFrontends = [], published = [] } = now ?? {};
    const ordinary = published.filter(({ isKubernetes, isFloating }) => !isKubernetes || isFloating);
    if (ordinary.length > 0) this.#hostFrontends.set(key, ordinary);
    else this.#hostFrontends.delete(key);
    if (now && portFrontends.some((frontend) => DNS_PORTS.includes(frontend.key.port)))
      this.#forDns.set(key, now.port);
    else this.#forDns.delete(key);
    this.#public.replace(key, before?.portFrontends ?? [], portFrontends);
  }

  /** Records the new frontends, and calls the listeners. */
  #announce(key: string, before: Entry | undefined, now: Entry | undefined): void {
    const [former = [], published = []] = [before?.published, now?.published];
    this.#updateIndexes(key, before, now);
    if (before?.port.isKubernetes && before.port.protocol === 'udp') this.#options.sockets?.noteChange();
    const changed = [...former, ...published];
    if (changed.some(({ isKubernetes }) => isKubernetes)) this.onExposed.emit(former, published);
    else if (changed.length > 0) this.onPublished.emit();
  }

  #reserveHostPorts({ key, protocol, hostPorts, bound = [] }: BalancedPort, before?: HeldPorts): HeldPorts {
    if (protocol !== 'tcp' && protocol !== 'udp') return NONE_HELD;
    const { hasIpv6: hasBothFamilies, reserve } = this.#options;
    const ports = [
      ...hostPorts.map((port) => ({ address: ANY[4], port, protocol, hasBothFamilies })),
      ...bound.map(({ address, port }) => ({ address, port, protocol })),
    ];
    return ports.length === 0 ? NONE_HELD : holdPorts(ports, (port) => reserve(port, key), before);
  }
}

/** The sockets that reserve ports of the host, by address and port. */
export type HeldPorts = ReadonlyMap<string, Disposable>;

/** Reserves all ports that are not reserved `before`, or none. Throws what `reserve` throws. */
export function holdPorts(
  ports: readonly HostPort[],
  reserve: (port: HostPort) => Disposable,
  before?: HeldPorts,
): HeldPorts {
  const held = new Map<string, Disposable>();
  try {
    for (const port of ports) {
      const name = `${port.address} ${port.port}`;
      held.set(name, held.get(name) ?? before?.get(name) ?? reserve(port));
    }
    return held;
  } catch (error) {
    releaseHeld(held, before);
    throw error;
  }
}

/** Closes the sockets that are not `kept`. */
export function releaseHeld(held: HeldPorts, kept?: HeldPorts): void {
  for (const [name, socket] of held) if (kept?.get(name) !== socket) socket[Symbol.dispose]();
}

function addressKey(port: BalancedPort | undefined): string {
  return JSON.stringify([port?.addresses, port?.external]);
}
