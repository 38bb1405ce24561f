/** Loads the programs for block lists. Their maps are their own, so a migration of the datapath's maps does not affect them. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { type BpfMap, BpfObject } from '../../base/kernel/index.ts';
import { BLOCK_ELF, BLOCK_XDP_ELF } from '../object-files.ts';

export type BlockProgram = 'tc' | 'boot' | 'xdp';
export type BlockMaps = Record<'address' | 'prefix' | 'exempt', BpfMap>;

const MAPS = ['weir_block_address', 'weir_block_prefix', 'weir_block_exempt'];

export class BlockObject {
  readonly maps: BlockMaps;
  readonly #tc: BpfObject;
  #xdp: BpfObject | undefined;

  /**
   * Uses the maps that are pinned in `folder`. Replaces them by empty ones if they have another layout: attached programs
   * keep the former ones. Drops are counted in `metrics`, if it is given.
   */
  constructor(folder: string, metrics?: BpfMap) {
    try {
      this.#tc = load(folder, metrics);
    } catch (error) {
      if (!(error instanceof HostError) || error.code !== 'MAP_INCOMPATIBLE') throw error;
      rmSync(folder, { recursive: true, force: true });
      this.#tc = load(folder, metrics);
    }
    const map = (name: keyof BlockMaps): BpfMap => this.#tc.map(`weir_block_${name}`);
    this.maps = { address: map('address'), prefix: map('prefix'), exempt: map('exempt') };
  }

  /** Returns the descriptor of a program. Loads the XDP program at its first use, and throws if the kernel refuses it. */
  program(name: BlockProgram): number {
    if (name !== 'xdp') return this.#tc.program(`block_${name}`);
    const sharedMaps = Object.fromEntries([...MAPS, 'weir_metrics'].map((map) => [map, this.#tc.map(map)]));
    this.#xdp ??= BpfObject.load(readFileSync(BLOCK_XDP_ELF), { name: 'weir_block_xdp', sharedMaps });
    return this.#xdp.program('block_xdp');
  }

  close(): void {
    this.#xdp?.close();
    this.#tc.close();
  }
}

function load(folder: string, metrics: BpfMap | undefined): BpfObject {
  return BpfObject.load(readFileSync(BLOCK_ELF), {
    name: 'weir_block',
    mapPins: Object.fromEntries(MAPS.map((name) => [name, join(folder, name)])),
    sharedMaps: metrics === undefined ? {} : { weir_metrics: metrics },
  });
}
