/**
 * Loads the datapath, and attaches its programs to network devices. Traffic must continue while the agent restarts, so
 * programs and maps outlive the process, and the next process takes them over.
 *
 * A "link" is the kernel's handle of an attached program, and a "pin" is a file in the BPF file system (bpffs) that
 * keeps a map or link alive. Kernels without tcx (before 6.6) have no such links, so the programs are attached as tc
 * filters there.
 *
 * If the pinned maps have another layout, as after an upgrade, the object is loaded with new maps beside them. Old
 * programs are then not replaced at once, but all together in `migrateMaps` (map-migration.ts).
 */
import { existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { BugError, HostError } from '../../base/core/index.ts';
import {
  attachClsact,
  attachTcxAsync,
  BpfObject,
  closeFd,
  detachClsact,
  detachLink,
  hasClsact,
  hasTcxProgram,
  KernelError,
  linkTarget,
  lockFolder,
  openPinnedLink,
  pinnedTarget,
  pinObject,
  programId,
  unpin,
  updateLink,
} from '../../base/kernel/index.ts';
import type { BpfMap, Direction, LoadOptions } from '../../base/kernel/index.ts';
import { MAPS, openMaps } from '../maps/maps.ts';
import type { Maps } from '../maps/maps.ts';
import { DATAPATH_ELF } from '../object-files.ts';
import { PinFolders, MapMigration } from './map-migration.ts';
import type { Hook } from './map-migration.ts';
import { mapSizesOfHost } from './map-sizes.ts';

export type ProgramName =
  | 'from_container'
  | 'to_container'
  | 'from_bridged'
  | 'to_bridged'
  | 'from_overlay'
  | 'to_overlay'
  | 'from_wireguard'
  | 'from_proxy'
  | 'from_checksum'
  | 'from_l7'
  | 'to_l7'
  | 'to_connector'
  | 'to_uplink'
  | 'to_loopback'
  | 'to_host_device'
  | 'reclaim'
  | UplinkProgram;
/** The ingress programs for devices with Ethernet frames, for tunnels without them, and for the loopback device. */
export type UplinkProgram = 'from_uplink' | 'from_tunnel' | 'from_loopback';
const UPLINK_PROGRAMS: readonly ProgramName[] = ['from_uplink', 'from_tunnel', 'from_loopback'];

/**
 * Programs for Docker's bridges, for L7 rules, for clusters and for uplinks that are tunnels. Many hosts never need them,
 * so the kernel verifies them at first use and not at each start.
 */
const DEFERRED: readonly ProgramName[] = [
  'from_bridged',
  'to_bridged',
  'from_l7',
  'to_connector',
  'from_overlay',
  'to_overlay',
  'from_wireguard',
  'from_tunnel',
];

/**
 * Replaces dots in pin names, because a bpffs does not allow them: "eth0.100" is pinned as "eth0:100". Device names
 * contain no colons.
 */
const DOT = ':';

/** Suffix of a pin that is about to replace the pin without it. A crash may leave one. */
const NEXT = ':next';

export interface DatapathOptions {
  /** Mount point of the bpffs. Pins are in its folder `weir`. */
  bpffs: string;
  /** Map name → number of entries, if it differs from the default for this host. */
  maxEntries?: Record<string, number>;
  /** Whether the kernel supports tcx (6.6 or later). */
  tcx: boolean;
  /** An object to load instead of the one of this version. */
  elf?: Buffer;
  /** Further programs that the kernel verifies only at their first use. */
  deferred?: readonly ProgramName[];
  /** The object, if it is loaded already. */
  loaded?: BpfObject | undefined;
}

/** The loaded datapath. Maps and links are pinned, so traffic continues after `close` and after a crash. */
export class DatapathObject {
  readonly maps: Maps;
  /** The folder for the programs of `loadResolver`. */
  readonly resolverPins: string;
  readonly #object: BpfObject;
  readonly #links: string;
  readonly #mapPins: string;
  readonly #tcx: boolean;
  readonly #programIds = new Map<ProgramName, number>();
  /** Set while the pinned maps have another layout. */
  #migration: MapMigration | undefined;

  constructor(options: DatapathOptions) {
    const root = join(options.bpffs, 'weir');
    this.#links = join(root, 'links');
    this.resolverPins = join(root, 'resolver');
    this.#tcx = options.tcx;
    mkdirSync(this.#links, { recursive: true });
    for (const name of readdirSync(this.#links)) if (name.endsWith(NEXT)) unpin(join(this.#links, name));
    const folders = new PinFolders(root);
    this.#mapPins = folders.maps;
    const opened = open(folders, options);
    this.#object = opened.object;
    try {
      if (opened.isMigration)
        this.#migration = new MapMigration(folders, (name) => this.#object.map(name), opened.isResumed);
    } catch (error) {
      this.#object.close();
      throw error;
    }
    this.maps = openMaps(this.#object);
    this.maps.ctSize.set(0, this.maps.ct.map.maxEntries);
  }

  /** Whether programs of an earlier process still use maps of another layout, until `migrateMaps` is called. */
  get isMigrating(): boolean {
    return this.#migration !== undefined;
  }

  /**
   * Replaces maps of another layout by the new ones, including connections. Call it when all other state is in the
   * new maps.
   */
  async migrateMaps(): Promise<void> {
    await this.#migration?.run();
    this.#migration = undefined;
  }

  /** Returns the names of the maps whose pins another program has deleted. Call it after `migrateMaps`. */
  unpinnedMaps(): string[] {
    return MAPS.filter((name) => !existsSync(join(this.#mapPins, name)));
  }

  /** Pins the maps of `unpinnedMaps` again, so that the next process and programs that are loaded later find them. */
  pinMaps(): void {
    mkdirSync(this.#links, { recursive: true });
    for (const name of this.unpinnedMaps()) this.map(name).pin(join(this.#mapPins, name));
  }

  /** Returns any map of the object, also one that only the programs use. */
  map(name: string): BpfMap {
    return this.#object.map(name);
  }

  program(name: ProgramName): number {
    return this.#object.program(name);
  }

  /**
   * Attaches a program to a device. Replaces a program of an earlier process without a gap. The pin is named after
   * the device; an older pin of that name for another device is replaced.
   */
  async attach(
    program: ProgramName,
    device: { name: string; ifindex: number },
    direction: Direction,
  ): Promise<void> {
    if (!this.#tcx) {
      this.attachFilter(this.program(program), device.ifindex, direction);
      return;
    }
    const pin = this.#pin(device.name, direction);
    if (this.#replace(pin, program, device)) return;
    const link = await attachTcxAsync(this.program(program), device.ifindex, direction).catch((error) => {
      if (!isAttachedAlready(error) || !this.#repinRenamed(pin, device, direction)) throw error;
    });
    if (link === undefined) return;
    try {
      pinObject(link, pin);
    } finally {
      closeFd(link);
    }
  }

  /**
   * Finds the link of a device that was renamed while no agent ran, and pins it under the device's name. Returns false if
   * there is none.
   */
  #repinRenamed(pin: string, { ifindex }: { ifindex: number }, direction: Direction): boolean {
    const pins = readdirSync(this.#links).filter((name) => name.endsWith(`-${direction}`));
    const former = pins.map((name) => join(this.#links, name)).find((path) => pinnedTarget(path) === ifindex);
    if (former !== undefined) renameSync(former, pin);
    return former !== undefined;
  }

  /**
   * Attaches a program to a device as a tc filter. Replaces the filter of an earlier process. `Hook` explains
   * `isFirst`.
   */
  attachFilter(program: number, ifindex: number, direction: Direction, { isFirst = false } = {}): void {
    const swap = (): void => attachClsact(program, ifindex, direction);
    if (this.#migration === undefined || !hasClsact(ifindex, direction)) {
      swap();
      return;
    }
    const hook: Hook = { swap, isFirst };
    if (UPLINK_PROGRAMS.some((name) => program === this.program(name)))
      hook.attachBeside = async () => {
        attachClsact(program, ifindex, direction, 'second');
        return { [Symbol.dispose]: () => detachClsact(ifindex, direction, 'second') };
      };
    this.#migration.add(`${ifindex} ${direction}`, hook);
  }

  /** Renames the pins of a device that was renamed. */
  rename(device: string, name: string): void {
    for (const direction of ['ingress', 'egress'] as const) {
      const pin = this.#pin(device, direction);
      if (existsSync(pin)) renameSync(pin, this.#pin(name, direction));
    }
  }

  /** Removes the pins of a device that was deleted or is about to be. */
  forget(device: string): void {
    for (const direction of ['ingress', 'egress'] as const) unpin(this.#pin(device, direction));
  }

  /** Detaches the programs from a device. */
  async detach(device: string): Promise<void> {
    for (const direction of ['ingress', 'egress'] as const) {
      const pin = this.#pin(device, direction);
      this.#migration?.drop(pin);
      const link = openPinnedLink(pin);
      if (link !== undefined) await detachLink(link);
    }
    this.forget(device);
  }

  /** Whether there is a pinned link for a device of that name. */
  isAttached(device: string): boolean {
    return (['ingress', 'egress'] as const).some((direction) => existsSync(this.#pin(device, direction)));
  }

  /**
   * Whether a device runs this process's version of a program, and has a pin for it. It takes half the system calls of
   * `hasProgram`.
   */
  isLinked(program: ProgramName, device: { name: string; ifindex: number }, direction: Direction): boolean {
    if (!this.#tcx || !existsSync(this.#pin(device.name, direction))) return false;
    const id = this.#programIds.get(program) ?? programId(this.program(program));
    this.#programIds.set(program, id);
    return hasTcxProgram(id, device.ifindex, direction);
  }

  /** Whether the kernel runs a program of weir on a device, as a link or as a filter. */
  hasProgram({ name, ifindex }: { name: string; ifindex: number }, direction: Direction): boolean {
    return (
      (this.#tcx && pinnedTarget(this.#pin(name, direction)) === ifindex) || hasClsact(ifindex, direction)
    );
  }

  /** Returns the names of all devices with pinned links. */
  attached(): string[] {
    const names = readdirSync(this.#links, { withFileTypes: true }).map((entry) => entry.name);
    return [...new Set(names.map((name) => name.replace(/-(in|e)gress$/, '').replaceAll(DOT, '.')))];
  }

  close(): void {
    this.#migration?.close();
    this.#object.close();
  }

  #pin(device: string, direction: Direction): string {
    return `${this.#links}/${device.replaceAll('.', DOT)}-${direction}`;
  }

  /**
   * Replaces the program of a pinned link, at once or as part of the migration. Returns false if there is no link to
   * this device: the pinned link may belong to a deleted device of the same name.
   */
  #replace(pin: string, program: ProgramName, { ifindex }: { ifindex: number }): boolean {
    const link = openPinnedLink(pin);
    if (link === undefined) return false;
    try {
      const isSameDevice = linkTarget(link).ifindex === ifindex;
      if (!isSameDevice) unpin(pin);
      else if (this.#migration === undefined) updateLink(link, this.program(program));
      else this.#migration.add(pin, this.#migrationHook(pin, program, ifindex));
      return isSameDevice;
    } finally {
      closeFd(link);
    }
  }

  /**
   * Returns the migration's steps for a pinned link. On an uplink, both programs run for a moment, because replies arrive
   * there for connections that only one of them knows.
   */
  #migrationHook(pin: string, program: ProgramName, ifindex: number): Hook {
    if (!UPLINK_PROGRAMS.includes(program)) return { swap: () => this.#update(pin, program) };
    let link = -1;
    return {
      attachBeside: async () => {
        link = await attachTcxAsync(this.program(program), ifindex, 'ingress');
        return { [Symbol.dispose]: () => closeFd(link) };
      },
      // a device accepts each program once, so the second link replaces the first
      swap: () => {
        pinObject(link, `${pin}${NEXT}`);
        renameSync(`${pin}${NEXT}`, pin);
      },
    };
  }

  #update(pin: string, program: ProgramName): void {
    const link = openPinnedLink(pin);
    if (link === undefined) return;
    try {
      updateLink(link, this.program(program));
    } finally {
      closeFd(link);
    }
  }
}

/** Whether attaching failed because the device already has this program. A device accepts each program once. */
function isAttachedAlready(error: unknown): boolean {
  return error instanceof KernelError && error.errno === 'EEXIST';
}

interface Opened {
  object: BpfObject;
  /** Whether the object has new maps, beside those in use. */
  isMigration: boolean;
  /** Whether an earlier process has started this migration: the new maps are filled, and some programs use them. */
  isResumed: boolean;
}

/** Loads the object with the pinned maps if they have the same layout, else with new maps beside them. */
function open(folders: PinFolders, options: DatapathOptions): Opened {
  const current = options.loaded ?? load(folders.maps, options);
  if (current === undefined) {
    // Load fresh programs: a device accepts each program once, and some may have those that the earlier process pinned.
    const resumed = folders.isSwapping ? load(folders.next, options, {}) : undefined;
    if (resumed !== undefined) return { object: resumed, isMigration: true, isResumed: true };
  }
  folders.discard();
  // a migration replaces all programs at once, and must not wait for the verifier in between
  const object =
    current ?? load(folders.next, options, { ...pinsOfPrograms(join(options.bpffs, 'weir')), deferred: [] });
  if (object === undefined)
    throw new BugError(`maps in ${folders.next} have another layout although they are new`);
  return { object, isMigration: current === undefined, isResumed: false };
}

type Sizes = Pick<DatapathOptions, 'bpffs' | 'maxEntries'>;

function loadOptions(folder: string, { bpffs, maxEntries = {} }: Sizes): LoadOptions {
  const mapPins = Object.fromEntries(MAPS.map((name) => [name, join(folder, name)]));
  return { name: 'weir', mapPins, maxEntries: mapSizesOfHost(maxEntries, join(bpffs, 'weir', 'maps')) };
}

function pinsOfPrograms(
  root: string,
  deferred: readonly ProgramName[] = [],
): Pick<LoadOptions, 'programPins' | 'deferred'> {
  return { programPins: join(root, 'programs'), deferred: [...DEFERRED, ...deferred] };
}

/** What `loadEarly` has prepared. */
export interface EarlyLoad {
  /** Lock of weir's folder in the bpffs. */
  lock: Disposable;
  object: BpfObject | undefined;
}

/**
 * Speeds up a restart of the agent: loads the programs with their pinned maps on a worker thread, while the process
 * does other things. Resolves to undefined if no earlier process has pinned maps, or if another process uses the
 * datapath. Pass the result's `object` as the option `loaded`. If loading fails, `object` is undefined, and the
 * constructor of `DatapathObject` loads again and reports the error.
 */
export async function loadEarly(options: Sizes): Promise<EarlyLoad | undefined> {
  const root = join(options.bpffs, 'weir');
  if (!existsSync(join(root, 'maps'))) return undefined; // a first start that fails leaves nothing behind
  const lock = lockFolder(root);
  if (lock === undefined) return undefined;
  return { lock, object: await loadAgain(root, options).catch(() => undefined) };
}

async function loadAgain(root: string, options: Sizes): Promise<BpfObject> {
  const { maps } = new PinFolders(root);
  return BpfObject.loadAsync(DATAPATH_ELF, {
    ...loadOptions(maps, options),
    ...pinsOfPrograms(root),
  });
}

/** Loads the object with the maps that are pinned in the folder. Returns undefined if they have another layout. */
function load(
  folder: string,
  options: DatapathOptions,
  pins = pinsOfPrograms(join(options.bpffs, 'weir'), options.deferred),
): BpfObject | undefined {
  try {
    return BpfObject.load(options.elf ?? DATAPATH_ELF, {
      ...loadOptions(folder, options),
      ...pins,
    });
  } catch (error) {
    if (error instanceof HostError && error.code === 'MAP_INCOMPATIBLE') return undefined;
    throw error;
  }
}
