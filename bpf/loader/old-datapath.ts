/** Recognizes the datapath of a release before the previous one, which the agent cannot take over. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { BpfMap } from '../../base/kernel/index.ts';

/** The maps that `PREVIOUS_RELEASE` has added. Several are listed, because another program may have deleted a pin. */
const ADDED = ['weir_bridges', 'weir_bridged', 'weir_port', 'weir_published', 'weir_broadcast'];

/** Whether such a datapath is in force. Changes nothing. */
export function hasOldDatapath(bpffs: string): boolean {
  const folder = join(bpffs, 'weir', 'maps');
  if (!existsSync(folder) || ADDED.some((name) => existsSync(join(folder, name)))) return false;
  // A first start that was killed has also pinned only some maps. But its policy generation is 0, which is the first
  // field of struct config in every release.
  const config = BpfMap.openPinned(join(folder, 'weir_config'));
  const generation = config?.lookup(Buffer.alloc(4))?.readUInt32LE() ?? 0;
  config?.close();
  return generation !== 0;
}
