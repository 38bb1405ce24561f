/**
 * Loads the BPF programs that enforce `weir block`, with which a user lists source addresses whose packets the host
 * drops (block.bpf.c and block-xdp.bpf.c). features/block attaches the programs and fills their maps. These maps are
 * separate from those of weir's other programs, so an upgrade that replaces those does not affect the block lists.
 *
 * `capacity` is always the size of the hash map for single IPv4 addresses. A hash map cannot grow, so a new capacity
 * needs a new map.
 */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { BpfMap, BpfObject } from '../../base/kernel/index.ts';
import { BLOCK_ELF, BLOCK_XDP_ELF } from '../object-files.ts';

export type BlockProgram = 'tc' | 'boot' | 'xdp' | 'overlay' | 'wireguard' | 'sent';
export type BlockMaps = Record<'address' | 'prefix' | 'exempt' | 'rules', BpfMap>;

const ADDRESSES = 'weir_block_address';
/** The maps that the XDP program shares with the tc programs. */
const XDP_MAPS = [ADDRESSES, 'weir_block_prefix', 'weir_block_exempt'];
const MAPS = [...XDP_MAPS, 'weir_block_rules', 'weir_block_flows'];

export class BlockObject {
  readonly maps: BlockMaps;
  readonly #tc: BpfObject;
  #xdp: BpfObject | undefined;

  /**
   * Uses the maps that are pinned in `folder`. Replaces them by empty ones if they have another layout: attached
   * programs keep the former ones. If `capacity` is given, replaces the map of addresses by an empty one of that size.
   * Drops are counted in `metrics`, if it is given. `loaded` is the object that `loadAsync` has loaded already.
   */
  constructor(folder: string, metrics?: BpfMap, capacity?: number, loaded?: BpfObject) {
    try {
      this.#tc = loaded ?? BpfObject.load(...prepareLoad(folder, metrics, capacity));
    } catch (error) {
      if (!isIncompatible(error)) throw error;
      rmSync(folder, { recursive: true, force: true });
      this.#tc = BpfObject.load(...prepareLoad(folder, metrics, capacity));
    }
    const map = (name: keyof BlockMaps): BpfMap => this.#tc.map(`weir_block_${name}`);
    this.maps = {
      address: map('address'),
      prefix: map('prefix'),
      exempt: map('exempt'),
      rules: map('rules'),
    };
  }

  /** Like the constructor, but the kernel creates the maps and verifies the programs on a worker thread. */
  static async loadAsync(folder: string, metrics?: BpfMap, capacity?: number): Promise<BlockObject> {
    const loaded = await BpfObject.loadAsync(...prepareLoad(folder, metrics, capacity)).catch(
      (error: unknown) => {
        if (isIncompatible(error)) return undefined;
        throw error;
      },
    );
    return new BlockObject(folder, metrics, capacity, loaded);
  }

  /** Returns the descriptor of a program. Loads the XDP program at its first use, and throws if the kernel refuses it. */
  program(name: BlockProgram): number {
    if (name !== 'xdp') return this.#tc.program(`block_${name}`);
    const sharedMaps = Object.fromEntries(
      [...XDP_MAPS, 'weir_metrics'].map((map) => [map, this.#tc.map(map)]),
    );
    this.#xdp ??= BpfObject.load(readFileSync(BLOCK_XDP_ELF), { name: 'weir_block_xdp', sharedMaps });
    return this.#xdp.program('block_xdp');
  }

  close(): void {
    this.#xdp?.close();
    this.#tc.close();
  }
}

/** Returns the capacity of the pinned address map; undefined if there is none. */
function pinnedCapacity(folder: string): number | undefined {
  const map = BpfMap.openPinned(join(folder, ADDRESSES));
  map?.close();
  return map?.maxEntries;
}

function isIncompatible(error: unknown): boolean {
  return error instanceof HostError && error.code === 'MAP_INCOMPATIBLE';
}

/**
 * Returns the arguments for `BpfObject.load`. If `newCapacity` is given, it removes the pin of the address map, so that
 * a map of that size is created.
 */
function prepareLoad(
  folder: string,
  metrics?: BpfMap,
  newCapacity?: number,
): Parameters<typeof BpfObject.load> {
  if (newCapacity !== undefined) rmSync(join(folder, ADDRESSES), { force: true });
  const capacity = newCapacity ?? pinnedCapacity(folder);
  return [
    readFileSync(BLOCK_ELF),
    {
      name: 'weir_block',
      mapPins: Object.fromEntries(MAPS.map((name) => [name, join(folder, name)])),
      sharedMaps: metrics === undefined ? {} : { weir_metrics: metrics },
      maxEntries: capacity === undefined ? {} : { [ADDRESSES]: capacity },
    },
  ];
}
