/**
 * Keeps a second weir agent from starting while one runs. Both would write the same BPF maps, and undo each other's
 * changes. The lock is on the folder of the BPF file system in which these maps are pinned.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { lockFolder } from '../../base/kernel/index.ts';
import { DatapathObject } from '../../bpf/index.ts';
import type { DatapathOptions } from './options.ts';

/**
 * Throws HostError DATAPATH_IN_USE if another process has the lock.
 * @error DATAPATH_IN_USE The agent cannot start, because another weir agent already uses the programs and maps in the
 * same BPF file system. Stop that agent first. If you run several agents on one machine, each in its own network
 * namespace, give each a different `--bpffs`.
 */
function lockDatapath(folder: string): Disposable {
  mkdirSync(folder, { recursive: true });
  const held = lockFolder(folder);
  if (held !== undefined) return held;
  throw new HostError('DATAPATH_IN_USE', `another weir agent uses the datapath in ${folder}`, {
    hint: 'stop that agent first, or start this one with another --bpffs',
  });
}

/**
 * Takes the lock, and loads the programs and maps. Throws as `lockDatapath`. If loading fails, the lock is released,
 * because the same process tries again after it has enlarged a map that was too small.
 */
export function loadLocked(
  { bpffs, early, mapSizes: maxEntries = {} }: DatapathOptions,
  tcx: boolean,
): [object: DatapathObject, lock: Disposable] {
  const lock = early?.lock ?? lockDatapath(join(bpffs, 'weir'));
  try {
    return [new DatapathObject({ bpffs, tcx, maxEntries, loaded: early?.object }), lock];
  } catch (error) {
    lock[Symbol.dispose]();
    throw error;
  }
}
