/** Puts entries into force: loads the programs, writes their maps, and attaches them to the devices to the outside. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describeError } from '../../../base/core/index.ts';
import { BlockObject, type BlockProgram } from '../../../bpf/index.ts';
import {
  attachTcxInFront,
  attachXdp,
  type BpfMap,
  KernelError,
  type Link,
  Netlink,
} from '../../../base/kernel/index.ts';
import { Entries } from '../entries.ts';
import { type ClusterView, Exemptions } from '../exemptions.ts';
import type { SavedSurroundings } from '../saved-surroundings.ts';
import { outsideDevices } from './devices.ts';
import { EntryMap } from './entry-map.ts';
import { filterHook, type Hook, LinkHook } from './hooks.ts';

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

  /** `former` are the surroundings of the last boot, which count in addition. */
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

  /** The entries stay in force. */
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
