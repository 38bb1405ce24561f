/** Pins of the programs of an object. */
import { createHash, type Hash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '../failure.ts';
import { libbpf } from './libbpf.ts';
import { closeFd, openPinned, pinObject } from './pin.ts';

export interface ProgramPinsOptions {
  /** Folder for the programs in a bpffs. It contains nothing else. */
  folder: string;
  /** The ELF object. */
  code: Buffer;
  /** Paths of the pinned maps. */
  maps: readonly string[];
}

/** Returns the ID of a pinned map, or undefined if there is none. The kernel never uses it again until the next boot. */
function mapId(path: string): number | undefined {
  const fd = openPinned(path, 'map');
  if (fd === undefined) return undefined;
  const info = Buffer.alloc(8);
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  try {
    expect(libbpf().bpf_obj_get_info_by_fd(fd, info, size), `read the ID of the map ${path}`);
    return info.readUInt32LE(4);
  } finally {
    closeFd(fd);
  }
}

/** Descriptors by name. */
type Descriptors = ReadonlyMap<string, number>;

/**
 * Keeps the programs of an object loaded for the next process. Their verification by the kernel would be half of the
 * CPU time of a restart. The pinned programs of an object, and the maps that have no other pin: programs that are added
 * later need the same ones. Their folder is named after their code and their maps.
 */
export class ProgramPins {
  readonly #folder: string;
  readonly #maps: readonly string[];
  readonly #code: Hash;
  /** Set by `openAll` and `save`. It stays the same if the pins of the maps are moved afterwards. */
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

  #locate(): void {
    const hash = this.#code.copy().update(this.#maps.map(mapId).join());
    this.#current = join(this.#folder, hash.digest('hex'));
  }
}
