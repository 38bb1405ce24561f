/**
 * Runs the real programs on single packets with BPF_PROG_TEST_RUN. It has its own maps, and devices for the cast.
 * Redirected packets are discarded.
 */
import { rmSync } from 'node:fs';
import { DatapathObject, decodeEvent, EMPTY_CONFIG, TraceLevel } from '../../bpf/index.ts';
import type { Device, Endpoint, Event, Maps, ProgramName } from '../../bpf/index.ts';
import {
  hasFeature,
  MAP_TYPE,
  Netlink,
  requireBpffs,
  RingBuffer,
  testRun,
  writeSysctl,
} from '../../base/kernel/index.ts';
import type { BpfMap } from '../../base/kernel/index.ts';
import { CASTS, GATEWAY, NAT, ROLES, router, uplink } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { is6 } from '../support/packet.ts';
import { runWithMetadata } from './metadata.ts';
import type { Metadata, TunnelKey } from './metadata.ts';
import { enterOwnNamespace } from './own-namespace.ts';
import { fillPolicy, isolation } from './policy-entries.ts';
import type { Entry } from './policy-entries.ts';
import { FORWARDING, METADATA, WAY_FLAGS } from './way.ts';
import type { Way } from './way.ts';

const BPFFS = '/sys/fs/bpf';
const METRIC_DIRECTIONS = 4;
const GENERATION = 7;
const RECLAIM_STEPS = 64;
const NO_ADDRESS = '::';
const LOOPBACK = 1;
const UPLINK = CASTS.map((cast) => cast.uplink.ip) as [string, string];

/** The kernel cannot make the packet. */
export class KernelTooOld extends Error {}

export interface Sent {
  /** The program's return value: 0 OK, 2 SHOT, 7 REDIRECT. */
  action: number;
  bytes: Buffer;
  events: Event[];
  mark: number;
  /** Where the VXLAN device would send the packet. Only a packet that was sent with `metadata` shows that. */
  tunnel?: TunnelKey | undefined;
  /** Whether the packet has the type PACKET_HOST. That needs `metadata`, too. */
  isForReceiver?: boolean | undefined;
}

export function endpointOf(role: Role, ifindex: number): Endpoint {
  const { identity, container, id, mac, gatewayMac, network, groups } = role;
  return { ifindex, identity, container, id, flags: 0, mac, gatewayMac, network, groups };
}

/** Returns the time of the datapath's timeouts. */
export const tick = (): number => Number(process.hrtime.bigint() >> 30n);

function clear(map: BpfMap): void {
  const keys = [...map.keys()];
  if (keys.length > 0) map.deleteBatch(Buffer.concat(keys), keys.length);
}

/** Returns a function that gives the map its present entries again. That is faster than encoding them for each test. */
function restorerOf(map: BpfMap): () => void {
  const entries = [...map.entries()];
  const keys = Buffer.concat(entries.map(({ key }) => key));
  const values = Buffer.concat(entries.map(({ value }) => value));
  return () => {
    if (map.type !== MAP_TYPE.array) clear(map);
    map.updateBatch(keys, values, entries.length);
  };
}

/** Returns the sizes of the maps for a table of connections, as the agent sets them. */
export function tableOf(size: number): Record<string, number> {
  return { weir_ct: size, weir_nat: size, weir_balance: size, weir_old: size, weir_young: size / 16 };
}

/** Maps that the rig makes small: reading a hash map takes time for each of its buckets, and `reset` reads them all. */
const SMALL = [
  ...['endpoint', 'device', 'uplink', 'source', 'subnet', 'service', 'frontend', 'backend', 'relayed'],
  ...['name', 'direct', 'query', 'unanswered', 'handshake', 'node', 'node_mac', 'node_key', 'wireguard'],
  ...['request', 'slot', 'kept_syn', 'reached', 'openings', 'claim', 'holder', 'multihome'],
  ...['released', 'passthrough', 'former', 'granted', 'rings', 'checksum'],
  ...['bridged', 'port', 'published', 'broadcast'],
];
const SMALL_MAPS = Object.fromEntries(SMALL.map((name) => [`weir_${name}`, 128]));
/** The maps that `reset` restores, apart from those of `forgetFlows`. */
const RESTORED = [
  ...SMALL,
  'config',
  'proxy',
  'health',
  'ipcache',
  'policy',
  'named',
  'host_tunnel',
  'bridges',
  'copies',
];
/** Many files do not run these programs. */
const DEFERRED = ['from_uplink', 'from_loopback', 'to_container'] as const;

/**
 * A test rig. A process has at most one, because it moves the process into a new network namespace. Use `sharedRig`, unless
 * the file needs other sizes or changes the devices; then test/suites.ts gives it a process of its own.
 */
export class Rig {
  readonly maps: Maps;
  /** In the bpffs. */
  readonly folder = `${BPFFS}/weir-test-${process.pid}`;
  /** The tick of the last reset. */
  resetAt = 0;
  readonly #object: DatapathObject;
  readonly #ring: RingBuffer;
  readonly #netlink: Netlink;
  readonly #index = new Map<string, number>();
  readonly #restorers: (() => void)[];
  #way: Way = 'stack';

  /** `maxEntries`: sizes of maps, by name. Without them, the table of connections is as large as the agent's. */
  constructor(maxEntries: Record<string, number> = tableOf(8192)) {
    enterOwnNamespace();
    requireBpffs(BPFFS);
    this.#netlink = Netlink.open();
    this.#makeDevices();
    this.#object = new DatapathObject({
      bpffs: this.folder,
      tcx: hasFeature('tcx'),
      maxEntries: { ...SMALL_MAPS, weir_affinity: 4096, ...maxEntries },
      deferred: DEFERRED,
    });
    this.maps = this.#object.maps;
    this.maps.ctSize.set(0, this.maps.ct.map.maxEntries);
    this.#ring = new RingBuffer(this.maps.events);
    this.#fill();
    this.#restorers = RESTORED.map((name) => restorerOf(this.#object.map(`weir_${name}`)));
    this.reset();
  }

  close(): void {
    this.#ring.close();
    this.#object.close();
    this.#netlink.close();
    rmSync(this.folder, { recursive: true });
  }

  get way(): Way {
    return this.#way;
  }

  get generation(): number {
    return this.maps.config.get(0)?.generation ?? 0;
  }

  ifindex(device: string): number {
    const index = this.#index.get(device) ?? this.#netlink.link(device)?.index;
    if (index === undefined) throw new Error(`no device ${device}`);
    return index;
  }

  programFd(program: ProgramName): number {
    return this.#object.program(program);
  }

  /** Returns any map, also one that only the programs use. */
  map(name: string): BpfMap {
    return this.#object.map(name);
  }

  /** Resets the maps: all members of the cast, default isolation, no connections. */
  reset(way: Way = 'stack'): void {
    this.forgetFlows();
    for (const restore of this.#restorers) restore();
    this.place(ROLES[0]); // changes the epoch
    this.setWay(way);
    this.resetAt = tick();
    this.events();
  }

  #fill(): void {
    const { maps } = this;
    this.configure({
      generation: GENERATION,
      traceLevel: TraceLevel.TRACE_MEDIUM,
      uplink: this.ifindex(uplink.name),
      natLow: NAT.low,
      natHigh: NAT.high,
    });
    for (const role of ROLES) this.place(role);
    maps.uplink.set(this.ifindex(uplink.name), { ip4: UPLINK[0], ip6: UPLINK[1] });
    for (const { everyone, unused, native, partner, host, uplink: own } of CASTS) {
      this.prefix(everyone, 2);
      this.prefix(unused.cidr, 2, 1);
      this.prefix(native.cidr, 2, 2);
      this.prefix(partner.cidr, partner.identity);
      this.prefix(host.ip, host.identity);
      this.prefix(own.ip, host.identity);
    }
    this.policy(isolation());
  }

  forgetFlows(): void {
    const { ct, nat, balance, affinity, fragment } = this.maps;
    for (const map of [ct, nat, balance, affinity, fragment]) clear(map.map);
    this.reclaim();
  }

  /** Reviews every ticket in weir_old once, as the agent does after a sweep. */
  reclaim(): void {
    const { open, brief } = this.maps.share.get(0)!;
    for (let done = 0; done < open + brief; done += RECLAIM_STEPS)
      testRun(this.programFd('reclaim'), { data: Buffer.alloc(64) });
  }

  configure(change: Partial<NonNullable<ReturnType<Maps['config']['get']>>>): void {
    const current = this.maps.config.get(0) ?? EMPTY_CONFIG;
    this.maps.config.set(0, { ...current, ...change });
  }

  /** Takes a way, and clears the other flags. */
  setWay(way: Way): void {
    this.#way = way;
    this.setFlags(0);
  }

  /** Sets the flags of the configuration, apart from those of the way. */
  setFlags(flags: number): void {
    this.configure({ flags: WAY_FLAGS[this.#way] | flags });
  }

  /** Writes an endpoint to the maps, with changes. */
  place(role: Role, change: Partial<Endpoint> = {}, deviceChange: Partial<Device> = {}): void {
    const ifindex = this.ifindex(role.name);
    const endpoint = { ...endpointOf(role, ifindex), ...change };
    const { ip4, ip6 } = role;
    for (const address of [ip4, ip6]) this.maps.endpoint.set(address, endpoint);
    const device = { ip4, ip6, gateway4: GATEWAY[4], gateway6: GATEWAY[6], endpoint, next: 0 };
    this.maps.device.set(ifindex, { ...device, ...deviceChange });
  }

  /** Sets identity and flags of a prefix or an address. */
  prefix(cidr: string, identity: number, flags = 0): void {
    const [address = '', length] = cidr.split('/');
    const value = { identity, flags, network: 0, tunnel: NO_ADDRESS, range: 0, announced: 0, groups: [] };
    const prefixLength = length === undefined ? 128 : Number(length) + (is6(address) ? 0 : 96);
    this.maps.ipcache.set({ prefixLength, address }, value);
  }

  /** Replaces the policy. Default: with the same generation. */
  policy(entries: Entry[], generation: number = this.generation): void {
    clear(this.maps.policy.map);
    fillPolicy(this.maps, generation, entries);
    this.configure({ generation });
  }

  /** Runs a program on a frame. `from` is the device on which the host received the packet, if it forwards it. */
  send(
    program: ProgramName,
    device: string,
    bytes: Buffer,
    how: {
      from?: string;
      mark?: number;
      priority?: number;
      segmentSize?: number;
      checksumComplete?: boolean;
      metadata?: Metadata;
    } = {},
  ): Sent {
    this.events();
    const { from, mark = 0, priority = 0, segmentSize = 0, checksumComplete = false, metadata } = how;
    if (from !== undefined && FORWARDING.skip !== undefined) throw new KernelTooOld(FORWARDING.skip);
    if (metadata !== undefined && METADATA.skip !== undefined) throw new KernelTooOld(METADATA.skip);
    const ingressIfindex = from === undefined ? 0 : this.ifindex(from);
    const context = { ifindex: this.ifindex(device), ingressIfindex, mark, priority, segmentSize };
    const [fd, run] = [this.programFd(program), { data: bytes, checksumComplete, context }];
    const result =
      metadata === undefined
        ? { ...testRun(fd, run), tunnel: undefined, isForReceiver: undefined }
        : runWithMetadata(fd, run, metadata);
    const { retval: action, data, tunnel, isForReceiver } = result;
    return { action, bytes: data, events: this.events(), mark: result.mark, tunnel, isForReceiver };
  }

  /** Returns the events since the last call. */
  events(): Event[] {
    const events: Event[] = [];
    this.#ring.consume((record) => events.push(decodeEvent(record)));
    return events;
  }

  /** Returns the packets and bytes of a drop reason, or of forwarded packets for reason 0. */
  metric(reason: number, direction: number): { packets: bigint; bytes: bigint } {
    return this.maps.metrics.get(reason * METRIC_DIRECTIONS + direction) ?? { packets: 0n, bytes: 0n };
  }

  /** Attaches a program to a real device. */
  async attach(program: ProgramName, device: string): Promise<void> {
    const direction = ['to_container', 'to_host_device', 'to_bridged'].includes(program)
      ? 'egress'
      : 'ingress';
    await this.#object.attach(program, { name: device, ifindex: this.ifindex(device) }, direction);
  }

  setMtu(device: string, mtu: number): void {
    this.#netlink.setMtu(this.ifindex(device), mtu);
  }

  #makeDevices(): void {
    const net = this.#netlink;
    writeSysctl('net.ipv4.ip_forward', '1');
    writeSysctl('net.ipv6.conf.all.forwarding', '1');
    writeSysctl('net.ipv6.conf.default.accept_dad', '0');
    net.setLinkUp(LOOPBACK);
    for (const role of ROLES) this.#makePair(role.name, role.gatewayMac, role.mac);
    const out = this.#makePair(uplink.name, uplink.mac, router.mac);
    const aside = this.#makePair('bridge', '02:99:00:00:00:01', '02:99:00:00:00:02');
    for (const cast of CASTS) {
      net.addAddress(out, `${cast.uplink.ip}/${cast.onLink}`);
      net.addAddress(aside, `${cast.bridge.ip}/${cast.onLink}`);
      net.addRoute({ destination: cast.everyone, ifindex: out, gateway: cast.router.ip });
      net.addRoute({ destination: cast.blackhole.cidr, type: 'blackhole' });
    }
  }

  #makePair(name: string, mac: string, peerMac: string): number {
    const net = this.#netlink;
    const { index, peerIndex } = net.createVeth({
      name,
      peer: `${name}-c`,
      mac,
      peerMac,
      mtu: 1500,
      withoutLinkLocal: true,
    });
    net.setLinkUp(index);
    net.setLinkUp(peerIndex);
    this.#index.set(name, index);
    this.#index.set(`${name}-c`, peerIndex);
    return index;
  }
}

let shared: Rig | undefined;

/** Returns the rig of this process, after a reset. Files share it, because loading the programs takes more than a second. */
export function sharedRig(): Rig {
  if (shared === undefined) {
    shared = new Rig();
    process.on('exit', () => shared?.close());
  }
  shared.reset();
  return shared;
}
