/**
 * Load balancing: ports of services, each with several backends. A change takes effect in one step for every address:
 * the backends are written under a new id, and then the frontend refers to that id.
 */
import { familyOf, Listeners, UserError } from '../../base/index.ts';
import type { Family } from '../../base/index.ts';
import { ServiceFlag } from '../../bpf/index.ts';
import type { Maps, Service as MapEntry, ServiceKey } from '../../bpf/index.ts';
import type { HostPort } from '../../kernel/index.ts';
import type { Ipcache } from '../policy/ipcache.ts';
import { BackendNumbers, isBalanced } from './backend-numbers.ts';
import type { Backend, BalancedPort } from './balanced-port.ts';
import type { Frontend as HostFrontend, Target } from './frontend.ts';
import { type HeldPorts, holdPorts, releaseHeld } from './held-ports.ts';
import { ANY } from './port-table.ts';
import { type Relayed, RelayedBackends } from './relayed-backends.ts';
import { slotsOf } from './slots.ts';

export interface BalancerOptions {
  maps: Pick<Maps, 'service' | 'backend' | 'relayed'>;
  ipcache: Pick<Ipcache, 'services' | 'addService' | 'remove'>;
  /** Reserves a port of the host. Throws UserError PORT_IN_USE if a container or process has it. */
  reserve: (port: HostPort, owner: string) => Disposable;
  hasIpv6: boolean;
  /** Whether an address belongs to a container of weir's networks. */
  isContainer: (address: string) => boolean;
}

interface BackendSet {
  id: number;
  slots: number;
  /** The last slots, whose backends are on other hosts. */
  far: number;
  /** Of the backends. */
  family: Family;
  /** Those of this host, or all if it has none. */
  nearest: readonly Backend[];
  usable: readonly Backend[];
}

interface Frontend {
  key: ServiceKey;
  family: Family;
  /** Whether it is a port of the host that cannot use all backends. */
  isLimited: boolean;
  isFloating: boolean;
}

interface Entry {
  port: BalancedPort;
  id: number;
  frontends: Frontend[];
  /** The backends in the map, by `setOf`. */
  sets: Map<string, BackendSet>;
  held: HeldPorts;
  /** The frontends that are not the service's own addresses. */
  published: HostFrontend[];
}

const PROTOCOL = { tcp: 6, udp: 17, sctp: 132, any: 0 } as const;
const ICMP = { 4: 1, 6: 58 } as const;
/** Published ports have smaller ids. */
const FIRST_ID = 65_536;
const TICK_NS = 2 ** 30;

function ticksOf(seconds: number): number {
  return Math.ceil((seconds * 1e9) / TICK_NS);
}

/** Returns the same text for frontends with the same backends. */
function setOf({ family, isLimited, isFloating }: Frontend): string {
  return `${family} ${isLimited} ${isFloating}`;
}

function isPublished(entry: Entry | undefined): boolean {
  return entry !== undefined && entry.published.length > 0;
}

/** Returns the published frontends. Containers and the host itself use the nearest backends of a floating one too. */
function publishedOf({ port, frontends, sets }: Entry): HostFrontend[] {
  const { addresses, affinitySeconds } = port;
  return frontends.slice(addresses.length).map((frontend) => {
    const { key, isFloating } = frontend;
    const { nearest = [], usable = [] } = sets.get(setOf(frontend)) ?? {};
    const targets = (isFloating ? usable : nearest).map(({ address, port: own, weight }): Target => ({
      address,
      port: own || key.port,
      weight,
    }));
    return { ...key, targets, affinitySeconds, ...(isFloating && { isFloating }) };
  });
}

function isRelayable({ isRemote, acceptsRelay }: Backend): boolean {
  return isRemote !== true || acceptsRelay === true;
}

function relayedOf({ protocol, relayed = [], floating = [] }: BalancedPort): Relayed {
  const keys =
    protocol === 'icmp' ? [] : relayed.map((target) => ({ ...target, protocol: PROTOCOL[protocol] }));
  return { keys, isFloating: floating.length > 0 };
}

export class Balancer {
  /** Called after a port with ports of the host has changed. */
  readonly onPublished = new Listeners();
  readonly #options: BalancerOptions;
  readonly #entries = new Map<string, Entry>();
  readonly #numbers: BackendNumbers;
  readonly #relayed: RelayedBackends;
  /** Number of ports that use an address. */
  readonly #uses = new Map<string, number>();
  #lastId = FIRST_ID - 1;
  #lastSet: number;

  constructor(options: BalancerOptions) {
    this.#options = options;
    this.#numbers = new BackendNumbers(options.maps);
    this.#relayed = new RelayedBackends(options.maps.relayed);
    this.#lastSet = this.#numbers.lastSet;
  }

  list(): (BalancedPort & { id: number })[] {
    return [...this.#entries.values()].map(({ port, id }) => ({ ...port, id }));
  }

  /** Returns the ports of the host that lead to services. */
  frontends(): HostFrontend[] {
    return [...this.#entries.values()].flatMap(({ published }) => published);
  }

  /**
   * Writes a new or changed port. Throws UserError PORT_IN_USE if a port of the host is taken; nothing has changed then.
   */
  set(port: BalancedPort): void {
    const before = this.#entries.get(port.key);
    if (before !== undefined && JSON.stringify(before.port) === JSON.stringify(port)) return;
    this.#requireFree(port);
    const held = this.#hold(port, before?.held);
    const id = before?.id ?? ++this.#lastId;
    const frontends = this.#frontendsOf(port);
    const entry: Entry = { port, id, held, frontends, sets: new Map(), published: [] };
    const keys = frontends.map(({ key }) => key);
    if (before === undefined) this.#numbers.adopt(port.key, keys);
    // with new numbers, clients with affinity do not keep these backends when another service gets the port
    else if (before.port.hostPorts.some((each) => !port.hostPorts.includes(each)))
      this.#numbers.release(port.key);
    try {
      this.#relayed.add(relayedOf(port));
      this.#write(entry);
    } catch (error) {
      this.#discard(entry, before);
      throw error;
    }
    entry.published = publishedOf(entry);
    this.#entries.set(port.key, entry);
    this.#useAddresses(port.addresses, 1);
    if (before !== undefined) this.#end(before, entry);
    if ([entry, before].some(isPublished)) this.onPublished.emit();
  }

  /** Removes what an incomplete write has left. `before` stays in force. */
  #discard(entry: Entry, before: Entry | undefined): void {
    const { maps } = this.#options;
    this.#deleteBackends(entry);
    const kept = new Set(before?.frontends.map(({ key }) => JSON.stringify(key)));
    maps.service.deleteAll(
      entry.frontends.map(({ key }) => key).filter((key) => !kept.has(JSON.stringify(key))),
    );
    if (before === undefined) this.#numbers.release(entry.port.key);
    else {
      this.#numbers.activate(entry.port.key, before.port.backends);
      this.#writeFrontends(before);
    }
    releaseHeld(entry.held, before?.held);
  }

  #deleteBackends({ port, sets }: Entry): void {
    this.#relayed.remove(relayedOf(port));
    for (const { id, slots } of sets.values())
      this.#options.maps.backend.deleteAll(
        Array.from({ length: slots }, (_, slot) => ({ service: id, slot })),
      );
  }

  /** Idempotent. */
  remove(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#end(entry);
    this.#numbers.release(key);
    if (isPublished(entry)) this.onPublished.emit();
  }

  /** Deletes what an earlier process left and nothing has set since. */
  sweep(): void {
    const { maps, ipcache } = this.#options;
    const entries = [...this.#entries.values()];
    const known = new Set(
      entries.flatMap(({ frontends }) => frontends.map(({ key }) => JSON.stringify(key))),
    );
    const isLeaked = ([key, { flags }]: [ServiceKey, MapEntry]): boolean =>
      isBalanced(flags) && !known.has(JSON.stringify(key));
    maps.service.deleteAll([...maps.service.entries()].filter(isLeaked).map(([key]) => key));
    const sets = new Set(entries.flatMap((entry) => [...entry.sets.values()].map(({ id }) => id)));
    this.#numbers.sweep(sets);
    this.#relayed.sweep();
    for (const address of ipcache.services) if (!this.#uses.has(address)) ipcache.remove(address);
  }

  /** Closes the sockets that reserve ports of the host; the services stay active. */
  close(): void {
    for (const { held } of this.#entries.values()) releaseHeld(held);
  }

  #frontendsOf(balanced: BalancedPort): Frontend[] {
    const { protocol, addresses, port, hostPorts, bound = [], floating = [], backends } = balanced;
    const isMixed = !backends.every(isRelayable);
    const everywhere = this.#options.hasIpv6 ? [ANY[4], ANY[6]] : [ANY[4]];
    const places = [
      ...addresses.map((address) => ({ address, port })),
      ...hostPorts.flatMap((hostPort) => everywhere.map((address) => ({ address, port: hostPort }))),
      ...bound,
      ...floating,
    ];
    return places.map((place, index) => {
      const family = familyOf(place.address);
      const number = protocol === 'icmp' ? ICMP[family] : PROTOCOL[protocol];
      const key = { address: place.address, port: place.port, protocol: number };
      const isFloating = index >= places.length - floating.length;
      return { key, family, isLimited: isMixed && index >= addresses.length, isFloating };
    });
  }

  /** Writes the backends, then the frontends that refer to them. */
  #write(entry: Entry): void {
    const { maps } = this.#options;
    const { port, frontends, sets } = entry;
    for (const frontend of frontends) {
      if (sets.has(setOf(frontend))) continue;
      const usable = this.#backendsFor(frontend, port);
      const all = slotsOf(usable);
      const family = all[0] === undefined ? frontend.family : familyOf(all[0].address);
      const [far = [], near = []] = [true, false].map((isFar) =>
        all.filter(({ isRemote = false }) => isRemote === isFar),
      );
      const slots = [...near, ...far];
      const id = ++this.#lastSet;
      const backends = slots.map(({ address, port: target }, slot) => {
        const number = this.#numbers.of(port.key, { address, port: target });
        return [
          { service: id, slot },
          { address, port: target, number },
        ] as const;
      });
      sets.set(setOf(frontend), {
        id,
        slots: slots.length,
        far: far.length,
        family,
        usable,
        nearest: [...new Set(near.length > 0 ? near : far)],
      });
      maps.backend.setAll(backends);
    }
    this.#writeFrontends(entry);
    this.#numbers.activate(port.key, port.backends);
  }

  #writeFrontends({ port, frontends, sets }: Entry): void {
    this.#options.maps.service.setAll(
      frontends.map((frontend) => [frontend.key, this.#valueOf(port, sets.get(setOf(frontend))!)]),
    );
  }

  /** The address only specifies the family of the backends. */
  #valueOf(port: BalancedPort, { id, slots, far, family }: BackendSet): MapEntry {
    const address = ANY[family];
    const affinity = ticksOf(port.affinitySeconds);
    return { address, port: far, flags: ServiceFlag.SERVICE_BALANCED, id, slots, affinity };
  }

  /** An IPv6 address that is not floating leads to containers without IPv6 if there are no other backends. */
  #backendsFor({ family, isLimited, isFloating }: Frontend, port: BalancedPort): readonly Backend[] {
    const backends = isLimited ? port.backends.filter(isRelayable) : port.backends;
    const own = backends.filter(({ address }) => familyOf(address) === family);
    if (own.length > 0 || family === 4 || isFloating) return own;
    return backends.filter(
      ({ address, isRemote }) => isRemote !== true && this.#options.isContainer(address),
    );
  }

  /** Removes what the port had and `next` does not have. */
  #end(entry: Entry, next?: Entry): void {
    const { maps } = this.#options;
    const kept = new Set(next?.frontends.map(({ key }) => JSON.stringify(key)));
    maps.service.deleteAll(
      entry.frontends.map(({ key }) => key).filter((key) => !kept.has(JSON.stringify(key))),
    );
    this.#deleteBackends(entry);
    this.#useAddresses(entry.port.addresses, -1);
    releaseHeld(entry.held, next?.held);
  }

  /** The other ports of a service have the same address. */
  #useAddresses(addresses: readonly string[], change: 1 | -1): void {
    const { ipcache } = this.#options;
    for (const address of addresses) {
      const uses = (this.#uses.get(address) ?? 0) + change;
      if (uses === 0) {
        this.#uses.delete(address);
        ipcache.remove(address);
        continue;
      }
      this.#uses.set(address, uses);
      if (uses === 1 && change === 1) ipcache.addService(address);
    }
  }

  /** No socket holds a port of a floating address. */
  #requireFree({ key, protocol, floating = [] }: BalancedPort): void {
    for (const { address, port } of floating)
      for (const { port: other } of this.#entries.values()) {
        const isSame = other.floating?.some((each) => each.address === address && each.port === port);
        if (isSame === true && other.protocol === protocol && other.key !== key)
          throw new UserError(
            'PORT_IN_USE',
            `port ${port}/${protocol} of ${address} is in use by another service`,
          );
      }
  }

  #hold({ key, protocol, hostPorts, bound = [] }: BalancedPort, before?: HeldPorts): HeldPorts {
    if (protocol !== 'tcp' && protocol !== 'udp') return new Map();
    const { hasIpv6: hasBothFamilies, reserve } = this.#options;
    const ports = [
      ...hostPorts.map((port) => ({ address: ANY[4], port, protocol, hasBothFamilies })),
      ...bound.map(({ address, port }) => ({ address, port, protocol })),
    ];
    return holdPorts(ports, (port) => reserve(port, key), before);
  }
}
