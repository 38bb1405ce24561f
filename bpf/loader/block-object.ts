/** Loads the programs for block lists. Their maps are their own, so a migration of the datapath's maps does not affect them. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { BpfMap, BpfObject } from '../../base/kernel/index.ts';
import { BLOCK_ELF, BLOCK_XDP_ELF } from '../object-files.ts';

export type BlockProgram = 'tc' | 'boot' | 'xdp' | 'overlay' | 'wireguard' | 'sent';
export type BlockMaps = Record<'address' | 'prefix' | 'exempt' | 'rules', BpfMap>;

const ADDRESSES = 'weir_block_address';
const OF_XDP = [ADDRESSES, 'weir_block_prefix', 'weir_block_exempt'];
const MAPS = [...OF_XDP, 'weir_block_rules', 'weir_block_flows'];

export class BlockObject {
  readonly maps: BlockMaps;
  readonly #tc: BpfObject;
  #xdp: BpfObject | undefined;

  /**
   * Uses the maps that are pinned in `folder`. Replaces them by empty ones if they have another layout: attached programs
   * keep the former ones. With `room`, replaces the map of addresses by an empty one of that size. Drops are counted in
   * `metrics`, if it is given.
   */
  constructor(folder: string, metrics?: BpfMap, room?: number) {
    if (room !== undefined) rmSync(join(folder, ADDRESSES), { force: true });
    try {
      this.#tc = load(folder, metrics, room ?? pinnedRoom(folder));
    } catch (error) {
      if (!(error instanceof HostError) || error.code !== 'MAP_INCOMPATIBLE') throw error;
      rmSync(folder, { recursive: true, force: true });
      this.#tc = load(folder, metrics, room);
    }
    const map = (name: keyof BlockMaps): BpfMap => this.#tc.map(`weir_block_${name}`);
    this.maps = {
      address: map('address'),
      prefix: map('prefix'),
      exempt: map('exempt'),
      rules: map('rules'),
    };
  }

  /** Returns the descriptor of a program. Loads the XDP program at its first use, and throws if the kernel refuses it. */
  program(name: BlockProgram): number {
    if (name !== 'xdp') return this.#tc.program(`block_${name}`);
    const sharedMaps = Object.fromEntries([...OF_XDP, 'weir_metrics'].map((map) => [map, this.#tc.map(map)]));
    this.#xdp ??= BpfObject.load(readFileSync(BLOCK_XDP_ELF), { name: 'weir_block_xdp', sharedMaps });
    return this.#xdp.program('block_xdp');
  }

  close(): void {
    this.#xdp?.close();
    this.#tc.close();
  }
}

function pinnedRoom(folder: string): number | undefined {
  const map = BpfMap.openPinned(join(folder, ADDRESSES));
  map?.close();
  return map?.maxEntries;
}

function load(folder: string, metrics: BpfMap | undefined, room: number | undefined): BpfObject {
  return BpfObject.load(readFileSync(BLOCK_ELF), {
    name: 'weir_block',
    mapPins: Object.fromEntries(MAPS.map((name) => [name, join(folder, name)])),
    sharedMaps: metrics === undefined ? {} : { weir_metrics: metrics },
    maxEntries: room === undefined ? {} : { [ADDRESSES]: room },
  });
}
