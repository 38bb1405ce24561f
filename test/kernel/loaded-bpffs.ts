/** One bpffs for the tests of a process. It keeps the programs, because their verification is most of a start. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BpfMap, MAP_TYPE } from '../../base/kernel/index.ts';
import { type Folder, scratchBpffs } from './scratch.ts';

const TABLES: number[] = [MAP_TYPE.hash, MAP_TYPE.lruHash, MAP_TYPE.lpmTrie];
let shared: Folder | undefined;

/**
 * Returns a bpffs without links, table entries and configuration. Counters and queues are those of earlier tests. A test
 * of the first start or of other map sizes needs `scratchBpffs`.
 */
export function loadedBpffs(): Folder {
  if (shared === undefined) process.on('exit', () => shared?.[Symbol.dispose]());
  const { path } = (shared ??= scratchBpffs());
  return { path, [Symbol.dispose]: () => reset(join(path, 'weir')) };
}

function reset(root: string): void {
  if (!existsSync(join(root, 'maps'))) return;
  for (const name of readdirSync(root))
    if (name !== 'maps' && name !== 'programs') rmSync(join(root, name), { recursive: true });
  for (const name of readdirSync(join(root, 'maps'))) empty(BpfMap.openPinned(join(root, 'maps', name))!);
}

function empty(map: BpfMap): void {
  if (TABLES.includes(map.type)) for (const key of Array.from(map.keys())) map.delete(key);
  if (map.type === MAP_TYPE.array && map.maxEntries === 1)
    map.update(Buffer.alloc(map.keySize), Buffer.alloc(map.valueSize));
  map.close();
}
