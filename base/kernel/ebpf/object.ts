/**
 * Loads a compiled BPF object, an ELF file with programs and maps, into the kernel through libbpf. A pin is a file in
 * the BPF file system (bpffs) that keeps a map or program in the kernel after its process has ended. Maps that an
 * earlier process has pinned are reused, so that their entries survive a restart of weir's agent.
 *
 * Verification is the slow part of a start, so it is avoided where possible. With `programPins`, the programs are
 * pinned too, and the next process opens them instead of loading them, if code and maps are the same (program-pins.ts).
 * Programs in `deferred` are only verified at their first use.
 *
 * Example: after a restart of the same version, the agent finds `from_container` pinned and loads no program. When a
 * rule first needs the L7 proxy, `program('from_l7')` loads that one program with the existing maps, and pins it beside
 * the others.
 */
import { openSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { BugError, HostError } from '../../core/index.ts';
import { expect, KernelError } from '../failure.ts';
import { callAsync, lastErrno, libbpf, libc, type Pointer, writePointer } from './libbpf.ts';
import { layoutDifferences, mapLayout, objectLayout } from './map-layout.ts';
import { BpfMap, mapShape, type MapShape } from './map.ts';
import { closeFd, makeFolders, openPinned } from './pin.ts';
import { ProgramPins } from './program-pins.ts';

/** Log lines that do not explain the error: statistics, register states, instructions and source code. */
const NOISE =
  /^(processed \d|verification time|stack depth|peak_states|max_states|insns |;|\d+: |from \d|R\d+(_\w+)?=|mark_)/;

export interface LoadOptions {
  /** Name in the output of bpftool and in errors. */
  name: string;
  /** Map name → path in a bpffs. A map that is pinned there is reused, a new map is pinned there. */
  mapPins?: Record<string, string>;
  /** Map name → map of another object, which this one uses instead of its own. */
  sharedMaps?: Record<string, BpfMap>;
  /** Map name → number of entries, if it differs from the compiled default. */
  maxEntries?: Record<string, number>;
  /**
   * Folder in a bpffs for the programs. The next load of the same code with the same maps uses them, and the kernel
   * does not verify them again. Reused programs bring all their maps along, so even the maps outside `mapPins` and
   * `sharedMaps` then keep their entries.
   */
  programPins?: string;
  /**
   * The maps that are neither in `mapPins` nor in `sharedMaps`, and must be pinned with the programs. Default: all of
   * these.
   */
  keptMaps?: readonly string[];
  /** Programs that are loaded at their first use, because few hosts need them. Only with `programPins`. */
  deferred?: readonly string[];
}

/** Buffer size for the verifier log of one program. The memory is only used if the program is rejected. */
const LOG_BYTES = 1 << 20;
const F_DUPFD_CLOEXEC = 1030;

function* walk(
  step: (object: Pointer, at: Pointer | null) => Pointer | null,
  object: Pointer,
): Generator<Pointer> {
  for (let at = step(object, null); at; at = step(object, at)) yield at;
}

function listMaps(object: Pointer): Map<string, Pointer> {
  const lib = libbpf();
  return new Map(Array.from(walk(lib.bpf_object__next_map, object), (map) => [lib.bpf_map__name(map), map]));
}

function listPrograms(object: Pointer): Map<string, Pointer> {
  const lib = libbpf();
  const programs = walk(lib.bpf_object__next_program, object);
  return new Map(Array.from(programs, (program) => [lib.bpf_program__name(program), program]));
}

function open(bytes: Buffer, name: string): Pointer {
  const title = Buffer.from(`${name}\0`);
  const options = Buffer.alloc(80); // struct bpf_object_open_opts of libbpf 1.0; later ones only append
  options.writeBigUInt64LE(80n);
  writePointer(options, title, 8);
  const object = libbpf().bpf_object__open_mem(bytes, bytes.length, options);
  if (!object) throw new KernelError(`open BPF object ${name}`, lastErrno());
  return object;
}

/** Returns the differences that prevent reusing a pinned map, such as "max_entries 16, pinned 32". */
function differences(wanted: Omit<MapShape, 'name'>, pinned: MapShape): string[] {
  const fields = ['type', 'keySize', 'valueSize', 'maxEntries', 'flags'] as const;
  const different = fields.filter((field) => wanted[field] !== pinned[field]);
  return different.map((field) => `${field} ${wanted[field]}, pinned ${pinned[field]}`);
}

/**
 * Checks that a pinned map has the same shape and layout. libbpf only returns EINVAL for other sizes, and ignores a
 * different order of fields. `isSameCode` means that this code has used this map before, so only its size can differ.
 * @error MAP_INCOMPATIBLE A BPF map that an earlier agent has left in the kernel has another layout than this agent
 * needs. To go on with an empty map, remove the pin that the message names. The agent should have converted the map, so
 * please also [report](../troubleshooting.md#report-a-bug) this as a bug.
 */
function checkPinned(
  object: Pointer,
  map: Pointer,
  [name, path]: [string, string],
  isSameCode: boolean,
): void {
  const fd = openPinned(path, 'map');
  if (fd === undefined) return;
  try {
    const wanted = {
      type: libbpf().bpf_map__type(map),
      keySize: libbpf().bpf_map__key_size(map),
      valueSize: libbpf().bpf_map__value_size(map),
      maxEntries: libbpf().bpf_map__max_entries(map),
      flags: libbpf().bpf_map__map_flags(map),
    };
    const fields = isSameCode ? [] : layoutDifferences(objectLayout(object, map), mapLayout(fd));
    const found = [...differences(wanted, mapShape(fd)), ...fields];
    if (found.length === 0) return;
    const message = `map ${name} is incompatible with the map pinned at ${path}: ${found.join('; ')}`;
    throw new HostError('MAP_INCOMPATIBLE', message, {
      hint: 'remove the pin to start with an empty map, or keep the old size',
    });
  } finally {
    closeFd(fd);
  }
}

/** A loaded object. It owns the descriptors of its maps and programs and closes them. Pins stay. */
export class BpfObject {
  readonly name: string;
  /**
   * libbpf's handle of the object. It is released after loading, because libbpf would keep the code and its debug
   * information in memory.
   */
  #libbpfObject: Pointer | undefined;
  readonly #maps = new Map<string, BpfMap>();
  readonly #programs = new Map<string, number>();
  readonly #pins: ProgramPins | undefined;
  /**
   * The ELF object, or a descriptor of its file. Deferred programs are read from it later, and an upgrade that replaces the
   * file does not affect the descriptor.
   */
  readonly #code: Buffer | number;
  readonly #deferred: readonly string[];
  /** Names of the maps that are pinned together with the programs (`keptMaps`). */
  readonly #privateMaps: readonly string[];
  /**
   * Descriptors of programs and maps that were opened from `#pins`, by name. If it has any during a load, an earlier
   * process has loaded the same code.
   */
  readonly #pinned = new Map<string, number>();
  /** All other descriptors. */
  readonly #descriptors: number[] = [];

  private constructor(
    code: Buffer | URL,
    { name, mapPins = {}, sharedMaps = {}, programPins: folder, keptMaps, deferred = [] }: LoadOptions,
  ) {
    this.name = name;
    this.#code = code instanceof URL ? openSync(code, 'r') : code;
    if (typeof this.#code === 'number') this.#descriptors.push(this.#code);
    const bytes = this.#readCode();
    this.#libbpfObject = open(bytes, name);
    const maps = [...Object.values(mapPins), ...Object.values(sharedMaps).map(({ fd }) => fd)];
    this.#pins = folder === undefined ? undefined : new ProgramPins({ folder, code: bytes, maps });
    this.#deferred = folder === undefined ? [] : deferred;
    this.#privateMaps =
      keptMaps ?? [...listMaps(this.#object).keys()].filter((map) => !(map in mapPins || map in sharedMaps));
  }

  /**
   * Loads an ELF object or its file, which takes about 10 ms. Throws VerifierError if the kernel rejects a program,
   * HostError MAP_INCOMPATIBLE if a pinned map has another shape, and KernelError otherwise. If it throws, nothing
   * stays loaded.
   */
  static load(code: Buffer | URL, options: LoadOptions): BpfObject {
    const { object, logs } = BpfObject.#prepare(code, options);
    return object.#finish(libbpf().bpf_object__load(object.#object), logs);
  }

  /** Like `load`, but the kernel verifies the programs on a worker thread. */
  static async loadAsync(code: Buffer | URL, options: LoadOptions): Promise<BpfObject> {
    const { object, logs } = BpfObject.#prepare(code, options);
    return object.#finish(await callAsync(libbpf().bpf_object__load, object.#object), logs);
  }

  static #prepare(
    code: Buffer | URL,
    options: LoadOptions,
  ): { object: BpfObject; logs: Map<string, Buffer> } {
    const object = new BpfObject(code, options);
    try {
      const needed = object.#findPrograms();
      object.#prepareMaps(options);
      object.#select(needed, (name) => object.#pinned.get(name));
      return { object, logs: object.#prepareLogs() };
    } catch (error) {
      object.close();
      throw error;
    }
  }

  map(name: string): BpfMap {
    const map = this.#maps.get(name);
    if (map === undefined) throw new BugError(`object ${this.name} has no map ${name}`);
    return map;
  }

  /** Returns the descriptor of a program by its function name. For a deferred program, it can throw like `load`. */
  program(name: string): number {
    const fd = this.#programs.get(name) ?? this.#openDeferred(name);
    if (fd === undefined) throw new BugError(`object ${this.name} has no program ${name}`);
    return fd;
  }

  close(): void {
    this.#maps.clear();
    this.#programs.clear();
    for (const fd of [...this.#pinned.values(), ...this.#descriptors.splice(0)]) closeFd(fd);
    this.#pinned.clear();
    this.#release();
  }

  get #object(): Pointer {
    if (this.#libbpfObject === undefined) throw new BugError(`object ${this.name} is loaded already`);
    return this.#libbpfObject;
  }

  #release(): void {
    if (this.#libbpfObject !== undefined) libbpf().bpf_object__close(this.#libbpfObject);
    this.#libbpfObject = undefined;
  }

  #readCode(): Buffer {
    return typeof this.#code === 'number' ? readFileSync(`/proc/self/fd/${this.#code}`) : this.#code;
  }

  /** Duplicates a descriptor that libbpf owns, so that it stays open when libbpf's object is closed. */
  #duplicate(fd: number): number {
    const copy = libc().fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (copy < 0) throw new KernelError(`keep BPF object ${this.name}`, lastErrno());
    this.#descriptors.push(copy);
    return copy;
  }

  #prepareMaps({ mapPins = {}, maxEntries = {}, sharedMaps = {} }: LoadOptions): void {
    const lib = libbpf();
    const known = listMaps(this.#object);
    const find = (name: string): Pointer => {
      const map = known.get(name);
      if (map === undefined) throw new BugError(`object ${this.name} has no map ${name}`);
      return map;
    };
    for (const [name, count] of Object.entries(maxEntries)) {
      expect(lib.bpf_map__set_max_entries(find(name), count), `size map ${name}`);
    }
    for (const [name, { fd }] of Object.entries(sharedMaps))
      expect(lib.bpf_map__reuse_fd(find(name), fd), `use map ${name}`);
    for (const [name, path] of Object.entries(mapPins)) {
      makeFolders(dirname(path));
      checkPinned(this.#object, find(name), [name, path], this.#pinned.size > 0);
      expect(lib.bpf_map__set_pin_path(find(name), path), `pin map ${name} at ${path}`);
    }
  }

  /** Uses the pinned programs, if there are any. Returns the programs that have to be loaded. */
  #findPrograms(): string[] {
    const needed = [...listPrograms(this.#object).keys()].filter((name) => !this.#deferred.includes(name));
    for (const [name, fd] of this.#pins?.openAll(needed, this.#privateMaps) ?? []) this.#pinned.set(name, fd);
    return this.#pinned.size > 0 ? [] : needed;
  }

  /** Chooses the programs to load, and the existing maps to use. */
  #select(programs: readonly string[], descriptorOf: (map: string) => number | undefined): void {
    const lib = libbpf();
    for (const [name, program] of listPrograms(this.#object))
      expect(lib.bpf_program__set_autoload(program, programs.includes(name)), `select program ${name}`);
    for (const [name, map] of listMaps(this.#object)) {
      const fd = descriptorOf(name);
      if (fd !== undefined) expect(lib.bpf_map__reuse_fd(map, fd), `use map ${name}`);
    }
  }

  /** Opens a deferred program, and loads it unless an earlier process has. Returns undefined for other names. */
  #openDeferred(name: string): number | undefined {
    const pins = this.#pins;
    if (pins === undefined || !this.#deferred.includes(name)) return undefined;
    const fd = pins.open(name) ?? this.#loadDeferred(name, pins);
    if (fd !== undefined) for (const known of [this.#pinned, this.#programs]) known.set(name, fd);
    return fd;
  }

  /**
   * Loads a deferred program. libbpf loads an object only once, so it comes from a second object with the same maps.
   */
  #loadDeferred(name: string, pins: ProgramPins): number | undefined {
    const second = new BpfObject(this.#readCode(), { name: this.name });
    try {
      second.#select([name], (map) => this.map(map).fd);
      const logs = second.#prepareLogs();
      second.#throwIfLoadFailed(libbpf().bpf_object__load(second.#object), logs);
      second.#takeDescriptors();
      pins.add(name, second.program(name));
      return pins.open(name);
    } finally {
      second.close();
    }
  }

  /** Returns a buffer for each program's verifier log. They must exist until the object is loaded. */
  #prepareLogs(): Map<string, Buffer> {
    const lib = libbpf();
    const logs = new Map<string, Buffer>();
    for (const [name, program] of listPrograms(this.#object)) {
      const log = Buffer.allocUnsafeSlow(LOG_BYTES);
      log[0] = 0;
      lib.bpf_program__set_log_buf(program, log, log.length);
      logs.set(name, log);
    }
    return logs;
  }

  #finish(result: number, logs: Map<string, Buffer>): this {
    try {
      this.#throwIfLoadFailed(result, logs);
      this.#takeDescriptors();
      return this;
    } catch (error) {
      this.close();
      throw error;
    }
  }

  #throwIfLoadFailed(result: number, logs: Map<string, Buffer>): void {
    if (result >= 0) return;
    // libbpf loads a program again with a log if the kernel rejects it, so only that program has a log
    const rejected = [...logs].find(([, log]) => log[0] !== 0);
    if (rejected === undefined) throw new KernelError(`load BPF object ${this.name}`, result);
    const [program, log] = rejected;
    throw new VerifierError(`load program ${program}`, result, log.toString('latin1', 0, log.indexOf(0)));
  }

  /** Takes the descriptors of maps and programs from libbpf, and pins the programs unless they came from pins. */
  #takeDescriptors(): void {
    const lib = libbpf();
    for (const [name, map] of listMaps(this.#object))
      this.#maps.set(name, new BpfMap(this.#duplicate(lib.bpf_map__fd(map))));
    for (const [name, program] of listPrograms(this.#object))
      if (this.#pinned.has(name) || lib.bpf_program__fd(program) >= 0)
        this.#programs.set(name, this.#pinned.get(name) ?? this.#duplicate(lib.bpf_program__fd(program)));
    this.#release();
    if (this.#pinned.size > 0) return;
    const maps = this.#privateMaps.map((name) => [name, this.map(name).fd] as const);
    this.#pins?.save(new Map([...maps, ...this.#programs]));
  }
}

/** Returns the last lines of a verifier log that explain the error, at most three. */
export function decisiveLines(log: string): string[] {
  const lines = log.split('\n').map((line) => line.trim());
  const relevant = lines.filter((line) => line !== '' && !NOISE.test(line));
  const last = relevant.slice(-3);
  return last.length > 0 ? last : lines.filter(Boolean).slice(-2);
}

/** The kernel has rejected a program. The message is short; `log` is the verifier's log, possibly truncated. */
export class VerifierError extends KernelError {
  readonly log: string;

  /**
   * @error PROGRAM_REFUSED The kernel's verifier, which checks each BPF program before it may run, has rejected one of
   * weir's programs. The message has the last lines of the verifier's log. Please
   * [report](../troubleshooting.md#report-a-bug) it.
   */
  constructor(operation: string, code: number, log: string) {
    super(operation, code, decisiveLines(log).join('; '), { kind: 'PROGRAM_REFUSED' });
    this.log = log;
  }
}
