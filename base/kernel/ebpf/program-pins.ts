/**
 * Keeps the loaded BPF programs in the kernel for the next agent, so that a restart need not wait for the verifier
 * again. Each program gets a pin, a file in the BPF file system. object.ts opens these pins if the code and the maps
 * are unchanged.
 */
import { createHash, type Hash } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '../failure.ts';
import { libbpf } from './libbpf.ts';
import { closeFd, makeFolders, openPinned, pinObject } from './pin.ts';

export interface ProgramPinsOptions {
  /** Folder for the programs in a bpffs. It contains nothing else. */
  folder: string;
  /** The ELF object. */
  code: Buffer;
  /** Paths of the pinned maps, and descriptors of those of other objects. */
  maps: readonly (string | number)[];
}

/** Returns the ID of a map, or undefined if none is pinned there. The kernel never uses it again until the next boot. */
function mapId(map: string | number): number | undefined {
  const fd = typeof map === 'number' ? map : openPinned(map, 'map');
  if (fd === undefined) return undefined;
  const info = Buffer.alloc(8);
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  try {
    expect(libbpf().bpf_obj_get_info_by_fd(fd, info, size), `read the ID of the map ${map}`);
    return info.readUInt32LE(4);
  } finally {
    if (fd !== map) closeFd(fd);
  }
}

/** Descriptors by name. */
type Descriptors = ReadonlyMap<string, number>;

/**
 * Keeps the programs of an object loaded for the next process. Their verification by the kernel would be half of the
 * CPU time of a restart. The maps that have no other pin are pinned with them, because programs that are loaded later
 * need the same maps. The folder is named after a hash of the code and the IDs of the maps, so a change of either leads
 * to a new load.
 */
export class ProgramPins {
  readonly #folder: string;
  readonly #maps: ProgramPinsOptions['maps'];
  readonly #code: Hash;
  /**
   * The subfolder for this code and these maps. `openAll` and `save` set it, and it stays the same if the pins of the maps
   * are moved afterwards.
   */
  #current = '';

  constructor({ folder, code, maps }: ProgramPinsOptions) {
    this.#folder = folder;
    this.#maps = maps;
    this.#code = createHash('sha256').update(code);
  }

  /** Opens programs and maps of this code and these pinned maps. Returns undefined if one is missing. */
  openAll(programs: readonly string[], maps: readonly string[]): Descriptors | undefined {
    this.#locate();
    const opened = new Map<string, number>();
    for (const name of [...programs, ...maps]) {
      const fd = openPinned(join(this.#current, name), maps.includes(name) ? 'map' : 'program');
      if (fd === undefined) {
        for (const earlier of opened.values()) closeFd(earlier);
        return undefined;
      }
      opened.set(name, fd);
    }
    return opened;
  }

  /** Replaces all programs and maps in the folder. */
  save(descriptors: Descriptors): void {
    rmSync(this.#folder, { recursive: true, force: true });
    this.#locate();
    for (const [name, fd] of descriptors) this.add(name, fd);
  }

  /** Pins one more program. */
  add(name: string, fd: number): void {
    pinObject(fd, join(this.#current, name));
  }

  /** Opens one more program. Returns undefined if it is not pinned. */
  open(name: string): number | undefined {
    return openPinned(join(this.#current, name), 'program');
  }

  /**
   * Records that a named one-time setup is done, for as long as the programs stay pinned (`BpfObject.once`). The mark is a
   * folder, because a bpffs has no ordinary files.
   */
  mark(name: string): void {
    makeFolders(join(this.#current, 'marks', name));
  }

  hasMark(name: string): boolean {
    return existsSync(join(this.#current, 'marks', name));
  }

  /** Sets `#current` from the hash of the code and of the maps' present IDs. */
  #locate(): void {
    const hash = this.#code.copy().update(this.#maps.map(mapId).join());
    this.#current = join(this.#folder, hash.digest('hex'));
  }
}
