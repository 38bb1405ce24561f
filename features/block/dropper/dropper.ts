/** Puts entries into force: loads the programs, writes their maps, and attaches them to the devices to the outside. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import { describeError } from '../../../base/core/index.ts';
import * as kernel from '../../../base/kernel/index.ts';
import {
  attachTcxInFront,
  attachXdp,
  type BpfMap,
  KernelError,
  type Link,
  Netlink,
} from '../../../base/kernel/index.ts';
import { blockEntrySize, blockKeySize, BlockObject, type BlockProgram } from '../../../bpf/index.ts';
import { chooseUplinks, type HostView } from '../../../network/datapath/index.ts';
import { Entries, EntryCollector } from '../entries.ts';
import { type ClusterView, Exemptions } from '../exemptions.ts';
import { ADDRESS_BITS, isIpv4, type Prefix, prefixFromBytes, writeAddress } from '../prefix.ts';
import type { SavedSurroundings } from '../saved-surroundings.ts';

/** Kinds of devices that receive the packets of their ports again, as far as those are for the host. */
const AGGREGATES = new Set(['bridge', 'bond', 'team', 'openvswitch']);
/** Kinds of devices that Docker creates for containers. They lead outside only if they are uplinks. */
const OFTEN_INSIDE = new Set(['veth', 'macvlan', 'macvtap', 'ipvlan', 'netkit', 'bridge']);
/** Offsets in struct block_key and struct block_entry. The generated codecs take ten times as long. */
const KEY = { length: 0, family: 4, address: 8 } as const;
const ENTRY = { until: 0, length: 4 } as const;
const FAMILY_BITS = 32;
/** Entries written before other work gets its turn. */
const BATCH = 2048;

export interface DropperOptions {
  /** Mount point of the bpffs. Pins are in its folder `weir/block`. */
  bpffs: string;
  /** Whether the kernel supports tcx. */
  tcx: boolean;
  xdp: boolean;
  /** The datapath's counters. Missing during the boot, when there is no datapath and no network yet. */
  metrics?: BpfMap;
  /** Returns the indexes of the datapath's uplinks. */
  uplinks: () => number[];
  cluster: () => ClusterView;
}

/** The host's network at one moment. */
export interface Surroundings {
  devices: Link[];
  exemptions: Exemptions;
}

interface Loaded {
  object: BlockObject;
  blocked: EntryMap;
  exempt: EntryMap;
  /** The devices that have the programs of this object. */
  attached: Record<BlockProgram, Set<number>>;
}

const OTHER_PROGRAM = 'another XDP program is attached';
const XDP_REFUSALS: Record<string, string> = {
  EOPNOTSUPP: 'the driver has no native XDP, or not with these settings',
  EBUSY: OTHER_PROGRAM,
  EEXIST: OTHER_PROGRAM,
  ERANGE: 'the MTU is too large',
  EINVAL: 'the driver refuses its present settings, such as a large MTU',
};

/** Calls of `enforce` must not overlap. */
export class Dropper {
  readonly #options: DropperOptions;
  readonly #folder: string;
  readonly #xdp: Hook;
  readonly #xdpRefusals = new Map<number, string>();
  #opened: { netlink: Netlink; tc: Hook } | undefined;
  #loaded: Loaded | undefined;
  #devices: Link[] = [];

  constructor(options: DropperOptions) {
    this.#options = options;
    this.#folder = join(options.bpffs, 'weir', 'block');
    this.#xdp = new LinkHook(join(this.#folder, 'xdp'), attachXdp);
  }

  /** Whether there is something to do even without entries. */
  get isActive(): boolean {
    return this.#options.xdp || existsSync(this.#folder);
  }

  /** The names of the devices on which entries are in force. */
  get devices(): string[] {
    return this.#devices.map(({ name }) => name);
  }

  /** With XDP: for each device, the reason why it has no XDP program, if so. */
  get xdp(): { device: string; refusal: string | undefined }[] | undefined {
    if (!this.#options.xdp) return undefined;
    return this.#devices.map(({ name, index }) => ({ device: name, refusal: this.#xdpRefusals.get(index) }));
  }

  /** Reads the host's network. `former` are the surroundings of the last boot, which count in addition. */
  survey(former?: SavedSurroundings): Surroundings {
    const { netlink } = this.#open();
    const host = { links: netlink.links(), addresses: netlink.addresses(), routes: netlink.routes() };
    const named = host.links.flatMap(({ name, index }) => (former?.devices.includes(name) ? index : []));
    const devices = outsideDevices(host, [...this.#options.uplinks(), ...named]);
    return { devices, exemptions: new Exemptions(host, devices, this.#options.cluster(), former) };
  }

  /** Returns the entries in the kernel, which may be those of an earlier process. */
  inForce(): Entries {
    return existsSync(this.#folder) ? this.#load().blocked.read() : Entries.NONE;
  }

  /** Replaces the entries. Without entries and XDP, removes everything from the kernel. */
  async enforce(entries: Entries, { devices, exemptions }: Surroundings): Promise<void> {
    if (entries.size === 0 && !this.#options.xdp) return this.#remove();
    const loaded = this.#load();
    await loaded.exempt.write(exemptions.sources);
    await loaded.blocked.write(exemptions.effective(entries));
    this.#devices = devices;
    const program = this.#options.metrics === undefined ? 'boot' : 'tc';
    const failures = await attach(this.#open().tc, program, loaded, devices);
    await this.#attachXdp(loaded, this.#options.xdp ? devices : []);
    for (const failure of failures.values()) throw failure;
  }

  /** Names the devices whose program was detached. */
  faults(): string[] {
    const { netlink, tc } = this.#open();
    const lacks = (index: number): boolean =>
      !tc.has(index) || (this.#loaded?.attached.xdp.has(index) === true && !this.#xdp.has(index));
    return this.#devices
      .filter(({ index }) => lacks(index) && netlink.link(index) !== undefined)
      .map(({ name }) => `device ${name}: the program for block lists is not attached`);
  }

  /** Closes the descriptors. The entries stay in force. */
  close(): void {
    this.#loaded?.object.close();
    this.#opened?.netlink.close();
    [this.#loaded, this.#opened] = [undefined, undefined];
  }

  #open(): { netlink: Netlink; tc: Hook } {
    if (this.#opened !== undefined) return this.#opened;
    const netlink = Netlink.open();
    const tc = this.#options.tcx
      ? new LinkHook(join(this.#folder, 'tc'), attachTcxInFront)
      : filterHook(netlink);
    return (this.#opened = { netlink, tc });
  }

  #load(): Loaded {
    if (this.#loaded !== undefined) return this.#loaded;
    const object = new BlockObject(join(this.#folder, 'maps'), this.#options.metrics);
    const { address, prefix, exempt } = object.maps;
    const attached = { tc: new Set<number>(), boot: new Set<number>(), xdp: new Set<number>() };
    return (this.#loaded = {
      object,
      blocked: new EntryMap(prefix, address),
      exempt: new EntryMap(exempt),
      attached,
    });
  }

  async #attachXdp(loaded: Loaded, devices: Link[]): Promise<void> {
    const failures = await attach(this.#xdp, 'xdp', loaded, devices);
    this.#xdpRefusals.clear();
    for (const [index, error] of failures) {
      const known = error instanceof KernelError && XDP_REFUSALS[error.errno];
      this.#xdpRefusals.set(index, known ? `${known} (${error.errno})` : describeError(error));
    }
  }

  async #remove(): Promise<void> {
    this.#devices = [];
    if (!existsSync(this.#folder)) return;
    for (const hook of [this.#open().tc, this.#xdp]) await hook.keepOnly([]);
    this.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** Gives exactly these devices a program. Returns the errors by device, except for devices that were deleted meanwhile. */
async function attach(
  hook: Hook,
  program: BlockProgram,
  loaded: Loaded,
  devices: Link[],
): Promise<Map<number, unknown>> {
  const [attached, failures] = [loaded.attached[program], new Map<number, unknown>()];
  const current = new Set(attached);
  for (const { index } of devices) {
    try {
      if (!current.has(index) || !hook.has(index)) await hook.attach(loaded.object.program(program), index);
      attached.add(index);
      current.delete(index);
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === 'ENODEV')) failures.set(index, error);
    }
  }
  for (const index of current) attached.delete(index);
  await hook.keepOnly(devices.map(({ index }) => index));
  return failures;
}

/**
 * Chooses the devices through which packets from outside arrive. Returns the uplinks, whether they are in `named` or
 * could be detected. Cards, VLANs and tunnels count before they are up and have an address, which may happen while no
 * agent runs.
 */
export function outsideDevices(host: HostView, named: readonly number[]): Link[] {
  const uplinks = new Set([...named, ...chooseUplinks(host, []).map(({ ifindex }) => ifindex)]);
  const aggregates = new Set(
    host.links.filter(({ kind = '' }) => AGGREGATES.has(kind)).map(({ index }) => index),
  );
  const isOutside = ({ index, kind = '', master = 0 }: Link): boolean =>
    uplinks.has(index) || (!OFTEN_INSIDE.has(kind) && !aggregates.has(master));
  return host.links.filter((link) => !link.loopback && !link.name.startsWith('weir') && isOutside(link));
}

export interface Hook {
  has(ifindex: number): boolean;
  /** Replaces the program of an earlier call or process without a gap. */
  attach(program: number, ifindex: number): Promise<void>;
  /** Detaches the program from all devices but these. */
  keepOnly(ifindexes: readonly number[]): Promise<void>;
}

/**
 * A hook by a link of tcx or XDP, which stays when the agent ends. Its pin is named after the device's index, which
 * outlasts a rename.
 */
export class LinkHook implements Hook {
  readonly #folder: string;
  readonly #create: (program: number, ifindex: number) => Promise<number>;

  constructor(folder: string, create: (program: number, ifindex: number) => Promise<number>) {
    this.#folder = folder;
    this.#create = create;
  }

  has(ifindex: number): boolean {
    return kernel.pinnedTarget(this.#pin(ifindex)) === ifindex;
  }

  async attach(program: number, ifindex: number): Promise<void> {
    if (!this.has(ifindex)) await this.#detach(ifindex);
    const present = kernel.openPinnedLink(this.#pin(ifindex));
    const link = present ?? (await this.#create(program, ifindex));
    try {
      if (present === undefined) kernel.pinObject(link, this.#pin(ifindex));
      else kernel.updateLink(link, program);
    } finally {
      kernel.closeFd(link);
    }
  }

  async keepOnly(ifindexes: readonly number[]): Promise<void> {
    const pinned = existsSync(this.#folder) ? readdirSync(this.#folder).map(Number) : [];
    for (const ifindex of pinned) if (!ifindexes.includes(ifindex)) await this.#detach(ifindex);
  }

  async #detach(ifindex: number): Promise<void> {
    const link = kernel.openPinnedLink(this.#pin(ifindex));
    if (link !== undefined) await kernel.detachLink(link);
    kernel.unpin(this.#pin(ifindex));
  }

  #pin(ifindex: number): string {
    return join(this.#folder, String(ifindex));
  }
}

/** A tc filter, for kernels without tcx. */
export function filterHook(netlink: Pick<kernel.Netlink, 'links'>): Hook {
  return {
    has: (ifindex) => kernel.hasClsact(ifindex, 'ingress', 'front'),
    attach: async (program, ifindex) => kernel.attachClsact(program, ifindex, 'ingress', 'front'),
    keepOnly: async (ifindexes) => {
      const others = netlink.links().filter(({ index }) => !ifindexes.includes(index));
      for (const { index } of others) kernel.detachClsact(index, 'ingress', 'front');
    },
  };
}

/** Keeps the maps of bpf/lib/block.h equal to a set of entries. */
export class EntryMap {
  readonly #trie: BpfMap;
  readonly #hash: BpfMap | undefined;
  /** Undefined if the maps have to be read: at first, and after a write has failed. */
  #written: Entries | undefined;

  /** Single addresses are in `hash`, if there is one. */
  constructor(trie: BpfMap, hash?: BpfMap) {
    this.#trie = trie;
    this.#hash = hash;
  }

  /** Returns what the maps have. */
  read(): Entries {
    if (this.#written !== undefined) return this.#written;
    const collector = new EntryCollector();
    for (const map of this.#maps())
      for (const { keys, values, count } of map.batches())
        for (let i = 0; i < count; i++) {
          const length = values.readUInt32LE(i * blockEntrySize + ENTRY.length) - FAMILY_BITS;
          const prefix = prefixFromBytes(
            keys,
            i * map.keySize + (map === this.#trie ? KEY.address : 0),
            length,
          );
          collector.add(prefix, values.readUInt32LE(i * blockEntrySize + ENTRY.until));
        }
    return (this.#written = collector.finish());
  }

  /** Adds before it deletes, so an address that both sets contain is in the maps all the time. Calls must not overlap. */
  async write(entries: Entries): Promise<void> {
    const former = this.read();
    this.#written = undefined;
    await this.#inBatches(entries.changedFrom(former), (map, keys, values) =>
      map.updateBatch(keys, values, keys.length / map.keySize),
    );
    await this.#inBatches(former.without(entries), (map, keys) =>
      map.deleteBatch(keys, keys.length / map.keySize),
    );
    this.#written = entries;
  }

  #maps(): BpfMap[] {
    return this.#hash === undefined ? [this.#trie] : [this.#hash, this.#trie];
  }

  async #inBatches(
    entries: Entries,
    apply: (map: BpfMap, keys: Buffer, values: Buffer) => void,
  ): Promise<void> {
    if (entries.size === 0) return;
    const [keys, values] = [Buffer.alloc(BATCH * blockKeySize), Buffer.alloc(BATCH * blockEntrySize)];
    for (const map of this.#maps()) {
      let count = 0;
      const flush = (): void =>
        apply(map, keys.subarray(0, count * map.keySize), values.subarray(0, count * blockEntrySize));
      for (const [prefix, until] of entries) {
        if (map !== ((prefix[4] === ADDRESS_BITS && this.#hash) || this.#trie)) continue;
        (map === this.#trie ? writeKey : writeAddress)(prefix, keys, count * map.keySize);
        values.writeUInt32LE(until, count * blockEntrySize + ENTRY.until);
        values.writeUInt32LE(FAMILY_BITS + prefix[4], count * blockEntrySize + ENTRY.length);
        if (++count < BATCH) continue;
        flush();
        count = 0;
        await yieldToOthers();
      }
      flush();
    }
  }
}

function writeKey(prefix: Prefix, keys: Buffer, at: number): void {
  keys.writeUInt32LE(FAMILY_BITS + prefix[4], at + KEY.length);
  keys.writeUInt32LE(isIpv4(prefix) ? 4 : 6, at + KEY.family);
  writeAddress(prefix, keys, at + KEY.address);
}
