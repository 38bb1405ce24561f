/**
 * Makes a restart of weir's agent faster. The kernel verifies each BPF program when it is loaded, which would be half
 * of the CPU time of a restart. So the loaded programs are pinned: each gets a file in the BPF file system (bpffs) that
 * keeps it in the kernel. The restarted agent opens these pins instead of loading the programs (object.ts).
 *
 * A loaded program is bound to its maps, so it can be reused only if the code and the maps are the same. The pins are
 * therefore in a folder that is named after a hash of the code and of the maps' IDs. If either changes, the restarted
 * agent finds no pins, and loads the programs again.
 */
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
  /** The maps that the programs use: a path for a pinned map, or a descriptor for a map of another BPF object. */
  maps: readonly (string | number)[];
}

/**
 * Returns the kernel's ID of a map, or undefined if no map is pinned at the path. The kernel does not reuse an ID until
 * the next boot, so a map that was created again has another one.
 */
export function mapId(map: string | number): number | undefined {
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
 * The pinned programs of one BPF object. The maps that have no other pin are pinned with them, because programs that
 * are loaded later need the same maps.
 */
export class ProgramPins {
  readonly #folder: string;
  readonly #maps: ProgramPinsOptions['maps'];
  readonly #codeHash: Hash;
  /**
   * The subfolder for this code and these maps. `openAll` and `save` compute it. The other methods reuse it, because
   * the paths in `#maps` can be outdated by then: a migration of maps renames their folder
   * (bpf/loader/map-migration.ts).
   */
  #subfolder = '';

  constructor({ folder, code, maps }: ProgramPinsOptions) {
    this.#folder = folder;
    this.#maps = maps;
    this.#codeHash = createHash('sha256').update(code);
  }

  /** Opens programs and maps of this code and these pinned maps. Returns undefined if one is missing. */
  openAll(programs: readonly string[], maps: readonly string[]): Descriptors | undefined {
    this.#locate();
    const opened = new Map<string, number>();
    for (const name of [...programs, ...maps]) {
      const fd = openPinned(join(this.#subfolder, name), maps.includes(name) ? 'map' : 'program');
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
    pinObject(fd, join(this.#subfolder, name));
  }

  /** Opens one more program. Returns undefined if it is not pinned. */
  open(name: string): number | undefined {
    return openPinned(join(this.#subfolder, name), 'program');
  }

  /** Sets `#subfolder` from the hash of the code and of the maps' present IDs. */
  #locate(): void {
    const hash = this.#codeHash.copy().update(this.#maps.map(mapId).join());
    this.#subfolder = join(this.#folder, hash.digest('hex'));
  }
}
