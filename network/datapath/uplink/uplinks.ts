/**
 * Attaches the BPF programs to the uplinks, the host's interfaces that lead to other machines, and tells the programs
 * which address to masquerade to on each. `refresh` repeats this whenever the host's network changes. choice.ts chooses
 * the interfaces.
 *
 * The host's bridges and its loopback device get programs too, because clients of published ports also arrive there.
 * Containers reach the machines on a bridge through the host's network stack.
 */
import {
  addressBits,
  cidrContains,
  type Family,
  ipFamily,
  Listeners,
  type Log,
  parseCidr,
  prefixAround,
} from '../../../base/core/index.ts';
import {
  detachClsact,
  type InterfaceAddress,
  KernelError,
  type Link,
  type Netlink,
} from '../../../base/kernel/index.ts';
import type { DatapathObject, Maps, UplinkProgram } from '../../../bpf/index.ts';
import {
  chooseBridges,
  chooseLoopback,
  chooseUplinks,
  type HostView,
  isOwnDevice,
  MAIN_TABLE,
  sourceCandidates,
  takenDevices,
  type Uplink,
} from './choice.ts';
import { ADMITTED } from '../endpoint/bridge-ports.ts';
import { HOST_DEVICE } from './host-device.ts';

/**
 * The bit in a key's interface index that says that its address is a router, not a destination. The same as
 * SOURCE_OF_ROUTER in source.h.
 */
const ROUTER_KEY_BIT = 2 ** 31;

export interface UplinkOptions {
  netlink: Pick<Netlink, 'link' | 'routeTo' | 'links' | 'addresses' | 'routes'>;
  object: Pick<
    DatapathObject,
    'attach' | 'attachFilter' | 'program' | 'detach' | 'rename' | 'attached' | 'hasProgram' | 'maps'
  >;
  /** Whether the kernel supports tcx. Otherwise the programs are tc filters. */
  tcx: boolean;
  log: Log;
  /** Names of the uplinks. If empty, they are detected. */
  names: string[];
  /** Returns the addresses that are not floating. Default: all. */
  ownOf?: (addresses: InterfaceAddress[]) => InterfaceAddress[];
}

const NONE = { ip4: '0.0.0.0', ip6: '::' };

/**
 * The names of Docker's bridges. They are not among the `exits`, the devices through which containers may open
 * connections, because Docker's own rules decide what reaches their containers.
 */
const DOCKER_BRIDGE = /^(?:docker0|docker_gwbridge|br-[\da-f]{12})$/;

type Kind = 'uplink' | 'bridge' | 'loopback';

function uplinkProgram(kind: Kind, { framed }: Uplink): UplinkProgram {
  if (kind === 'loopback') return 'from_loopback';
  return framed ? 'from_uplink' : 'from_tunnel';
}

function isExit(kind: Kind | undefined, { name }: Uplink): boolean {
  return kind === 'uplink' || (kind === 'bridge' && !DOCKER_BRIDGE.test(name));
}

export class Uplinks {
  /** Called after `refresh`, which follows each change of this host's links, addresses and routes. */
  readonly onRefresh = new Listeners();
  readonly #options: UplinkOptions;
  #current: Uplink[] = [];
  /** All devices with a program: uplinks, bridges and the loopback device. */
  readonly #devices = new Map<number, Uplink>();
  readonly #kinds = new Map<number, Kind>();
  #isFirstRefresh = true;
  #hostDevice: number | undefined;

  constructor(options: UplinkOptions) {
    this.#options = options;
  }

  /** The uplinks; the first one is the default. */
  get current(): readonly Uplink[] {
    return this.#current;
  }

  /** The devices through which containers may open connections: the uplinks, and the bridges that are not Docker's. */
  get exits(): readonly Uplink[] {
    return [...this.#devices.values()].filter((device) => isExit(this.#kinds.get(device.ifindex), device));
  }

  /** Names the devices whose programs were detached. `refresh` attaches them again. */
  faults(): string[] {
    const { object, netlink } = this.#options;
    const isComplete = (device: Uplink): boolean =>
      object.hasProgram(device, 'ingress') && object.hasProgram(device, 'egress');
    return [...this.#devices.values()]
      .filter((device) => !isComplete(device) && netlink.link(device.ifindex) !== undefined)
      .map(({ name }) => `device ${name}: the programs are not attached`);
  }

  /**
   * Returns the names of weir's own devices that a network manager has configured by mistake, for a warning in
   * `weir status`.
   */
  taken(): string[] {
    const { netlink } = this.#options;
    return takenDevices({ links: netlink.links(), addresses: netlink.addresses() });
  }

  /**
   * Returns the addresses at which other machines can reach this host. Those of internal bridges are left out, because
   * other hosts have the same ones.
   */
  addresses(): string[] {
    const { netlink } = this.#options;
    const inside = new Set(netlink.links().flatMap((link) => (this.#isInside(link) ? link.index : [])));
    return this.#nonFloatingAddresses()
      .filter(({ ifindex, scope }) => !inside.has(ifindex) && scope === 'global')
      .map(({ address }) => address);
  }

  /** Whether the route to an address leads to containers or virtual machines instead of an uplink. */
  leadsInside(address: string): boolean {
    const { netlink } = this.#options;
    const ifindex = netlink.routeTo(address)?.ifindex;
    const link = ifindex === undefined ? undefined : netlink.link(ifindex);
    return link !== undefined && this.#isInside(link);
  }

  /** Returns the host's addresses, without the floating addresses of services, which move between hosts. */
  #nonFloatingAddresses(): InterfaceAddress[] {
    const { netlink, ownOf = (all) => all } = this.#options;
    return ownOf(netlink.addresses());
  }

  /** Whether a link leads only to containers or virtual machines: it is weir's, or a bridge that is no uplink. */
  #isInside({ index, name, kind }: Link): boolean {
    return isOwnDevice(name) || (kind === 'bridge' && !includesDevice(this.#current, { ifindex: index }));
  }

  /**
   * Detects the uplinks again and updates the datapath if they have changed. Processes all devices, then throws the
   * first error. Calls must not overlap.
   */
  async refresh(): Promise<void> {
    const { netlink, names } = this.#options;
    const host = {
      links: netlink.links(),
      addresses: this.#nonFloatingAddresses(),
      routes: netlink.routes(),
    };
    const uplinks = chooseUplinks(host, names);
    const bridges = chooseBridges(host).filter((bridge) => !includesDevice(uplinks, bridge));
    const loopback = chooseLoopback(host);
    const found = [...uplinks, ...bridges, ...loopback];
    const tasks = new Tasks();
    // Removed devices are released first, because another device may have their name now.
    for (const device of this.#devices.values())
      if (!includesDevice(found, device)) await tasks.run(() => this.#release(device));
    if (this.#isFirstRefresh) await tasks.run(() => this.#releaseFormer(found));
    await tasks.run(() => this.#rename(found));
    for (const uplink of uplinks) await tasks.run(() => this.#setUpDevice(uplink, 'uplink'));
    this.#current = uplinks.filter(({ ifindex }) => this.#devices.has(ifindex));
    this.#setDefault(this.#current[0]?.ifindex ?? 0);
    for (const bridge of bridges) await tasks.run(() => this.#setUpDevice(bridge, 'bridge'));
    for (const device of loopback) await tasks.run(() => this.#setUpDevice(device, 'loopback'));
    await tasks.run(() => this.#attachHostDevice(host.links));
    await tasks.run(() => {
      const sources = this.exits.flatMap((exit) => [
        ...findRouteSources(exit, host),
        ...findRouterSources(exit, host),
      ]);
      writeSources(this.#options.object.maps.source, sources);
    });
    this.onRefresh.emit();
    tasks.throwFirstError();
  }

  /** Attaches the programs to a device, and writes its addresses for masquerading if they have changed. */
  async #setUpDevice(device: Uplink, kind: Kind): Promise<void> {
    const { object, log } = this.#options;
    const { ifindex, name, ipv4, ipv6 } = device;
    const old = this.#devices.get(ifindex);
    await this.#attach(device, kind);
    if (old !== undefined && isSame(old, device)) return;
    object.maps.uplink.set(ifindex, { ip4: ipv4 ?? NONE.ip4, ip6: ipv6 ?? NONE.ip6 });
    this.#devices.set(ifindex, device);
    log.info(kind, { name, ...(ipv4 !== undefined && { ipv4 }), ...(ipv6 !== undefined && { ipv6 }) });
  }

  /** Gives weir0 the program for multicast. It has few packets, so a filter is fast enough, and needs no pin. */
  #attachHostDevice(links: readonly Link[]): void {
    const { object } = this.#options;
    const ifindex = links.find(({ name }) => name === HOST_DEVICE)?.index;
    if (ifindex === undefined) return;
    const device = { name: HOST_DEVICE, ifindex };
    if (this.#hostDevice !== ifindex || !object.hasProgram(device, 'egress'))
      object.attachFilter(object.program('to_host_device'), ifindex, 'egress');
    this.#hostDevice = ifindex;
  }

  /** Attaches missing programs, and replaces those of an earlier process. */
  async #attach(device: Uplink, kind: Kind): Promise<void> {
    const { object } = this.#options;
    const isNew = !this.#devices.has(device.ifindex);
    this.#kinds.set(device.ifindex, kind);
    if (isNew || !object.hasProgram(device, 'egress'))
      await object.attach(kind === 'loopback' ? 'to_loopback' : 'to_uplink', device, 'egress');
    if (isNew || !object.hasProgram(device, 'ingress'))
      await object.attach(uplinkProgram(kind, device), device, 'ingress');
  }

  /**
   * Follows devices that were renamed. The files that keep their programs attached (BPF pins) are named after the
   * device. These are renamed in two steps, through names that no device can have, because two devices may have swapped
   * names.
   */
  #rename(found: Uplink[]): void {
    const { object } = this.#options;
    const renamed = found.flatMap(({ ifindex, name }) => {
      const old = this.#devices.get(ifindex);
      return old === undefined || old.name === name ? [] : [{ old, name }];
    });
    const between = ({ ifindex }: Uplink): string => `renamed ${ifindex}`;
    for (const { old } of renamed) object.rename(old.name, between(old));
    for (const { old, name } of renamed) {
      object.rename(between(old), name);
      this.#devices.set(old.ifindex, { ...old, name });
    }
  }

  async #release(device: Uplink): Promise<void> {
    const { object, log } = this.#options;
    const { ifindex, name } = device;
    this.#forget(ifindex);
    await object.detach(name);
    this.#devices.delete(ifindex);
    if (!includesDevice(this.#current, device)) return;
    this.#current = this.#current.filter((uplink) => uplink.ifindex !== ifindex);
    log.warn('uplink removed', { name });
  }

  /** Detaches the programs from uplinks of an earlier process that are no longer uplinks. */
  async #releaseFormer(found: Uplink[]): Promise<void> {
    const { object } = this.#options;
    for (const [ifindex] of [...object.maps.uplink.entries()])
      if (!includesDevice(found, { ifindex })) this.#forget(ifindex);
    const names = object
      .attached()
      .filter((name) => !isOwnDevice(name) && this.#options.netlink.link(name)?.group !== ADMITTED);
    for (const name of names) if (!found.some((item) => item.name === name)) await object.detach(name);
    this.#isFirstRefresh = false;
  }

  #forget(ifindex: number): void {
    const { object, tcx } = this.#options;
    object.maps.uplink.delete(ifindex);
    this.#kinds.delete(ifindex);
    if (!tcx) for (const direction of ['ingress', 'egress'] as const) detachClsact(ifindex, direction);
  }

  #setDefault(ifindex: number): void {
    const { config } = this.#options.object.maps;
    const current = config.get(0);
    if (current !== undefined && current.uplink !== ifindex) config.set(0, { ...current, uplink: ifindex });
  }
}

/**
 * Runs tasks for several devices. A failed task does not stop the others, and an error for a deleted device is
 * ignored.
 */
class Tasks {
  readonly #errors: unknown[] = [];

  async run(task: () => void | Promise<void>): Promise<void> {
    try {
      await task();
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === 'ENODEV')) this.#errors.push(error);
    }
  }

  /** Throws the first error. */
  throwFirstError(): void {
    if (this.#errors.length > 0) throw this.#errors[0];
  }
}

function includesDevice(devices: readonly Uplink[], { ifindex }: Pick<Uplink, 'ifindex'>): boolean {
  return devices.some((device) => device.ifindex === ifindex);
}

function isSame(a: Uplink, b: Uplink): boolean {
  return a.name === b.name && a.ipv4 === b.ipv4 && a.ipv6 === b.ipv6;
}

// Source addresses for masquerading by route. The host's own connections get the address that their route prefers, and
// connections of containers must leave with the same one. Only what differs from the uplink's address is in the map.

export interface RouteSource {
  ifindex: number;
  /** CIDR of the route, or of its router. */
  destination: string;
  isRouter?: true;
  source: string;
}

/** A route of an uplink, with the source address that the host prefers for it. */
interface Target {
  destination: string;
  family: Family;
  length: number;
  metric: number;
  source: string | undefined;
}

/** Returns the address of a device that is on the subnet of a next hop. */
function addressNear(next: string, ifindex: number, addresses: HostView['addresses']): string | undefined {
  return sourceCandidates(ifindex, ipFamily(next), addresses).find((item) =>
    cidrContains(prefixAround(item.address, item.length), next),
  )?.address;
}

/** Returns the routes of an uplink, the least specific first. Routes to the same prefix are ordered by metric. */
function routesOfUplink({ ifindex }: Uplink, { routes, addresses }: HostView): Target[] {
  const uplinkRoutes = routes.filter(
    (route) => route.ifindex === ifindex && route.table === MAIN_TABLE && route.type === 'unicast',
  );
  const targets = uplinkRoutes.map(({ destination, family, gateway, source, metric = 0 }) => {
    const [base = '', length] = destination.split('/');
    const preferred = source ?? addressNear(gateway ?? base, ifindex, addresses);
    return { destination, family, length: Number(length), metric, source: preferred };
  });
  return targets.toSorted((a, b) => a.length - b.length || a.metric - b.metric);
}

/** Returns the destinations behind an uplink for which another address than the uplink's is preferred. */
export function findRouteSources(uplink: Uplink, host: HostView): RouteSource[] {
  const found: RouteSource[] = [];
  const seen = new Set<string>();
  for (const { destination, family, source: preferred } of routesOfUplink(uplink, host)) {
    const usual = family === 4 ? uplink.ipv4 : uplink.ipv6;
    const source = preferred ?? usual;
    if (source === undefined || seen.has(destination)) continue;
    seen.add(destination);
    const wider = found.findLast((item) => cidrContains(parseCidr(item.destination), parseCidr(destination)));
    if (source !== (wider?.source ?? usual)) found.push({ ifindex: uplink.ifindex, destination, source });
  }
  return found;
}

/**
 * Returns the source address for each router of an uplink that is not in the main table, and so is used only through
 * routing rules.
 */
export function findRouterSources({ ifindex }: Uplink, { routes, addresses }: HostView): RouteSource[] {
  const uplinkRoutes = routes.filter((route) => route.ifindex === ifindex);
  const seen = new Set(
    uplinkRoutes.filter(({ table }) => table === MAIN_TABLE).map(({ gateway }) => gateway),
  );
  return uplinkRoutes.flatMap(({ gateway, family, source: preferred }) => {
    if (gateway === undefined || seen.has(gateway)) return [];
    seen.add(gateway);
    const source = preferred ?? addressNear(gateway, ifindex, addresses);
    const destination = `${gateway}/${addressBits(family)}`;
    return source === undefined ? [] : { ifindex, destination, source, isRouter: true };
  });
}

function sourceKey({ ifindex, destination, isRouter }: RouteSource): {
  prefixLength: number;
  ifindex: number;
  destination: string;
} {
  const { family, text } = parseCidr(destination);
  const [address = '', length] = text.split('/');
  // The key has 32 bits of ifindex, and then an address of 128 bits.
  const prefixLength = 32 + 128 - addressBits(family) + Number(length);
  return {
    prefixLength,
    ifindex: isRouter === true ? ROUTER_KEY_BIT + ifindex : ifindex,
    destination: address,
  };
}

/** Makes the map contain exactly these sources. */
export function writeSources(map: Maps['source'], sources: RouteSource[]): void {
  map.replace(sources.map((item) => [sourceKey(item), item.source]));
}
