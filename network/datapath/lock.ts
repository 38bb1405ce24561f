/** Prevents two agents from using the same datapath. */
import { mkdirSync } from 'node:fs';
import { HostError } from '../../base/core/index.ts';
import { lockFolder } from '../../base/kernel/index.ts';

/**
 * Throws HostError DATAPATH_IN_USE if another process has the lock.
 * @error DATAPATH_IN_USE Another agent uses this BPF file system. Agents in separate network namespaces each need their
 * own `bpffs`.
 */
export function lockDatapath(folder: string): Disposable {
  mkdirSync(folder, { recursive: true });
  const held = lockFolder(folder);
  if (held !== undefined) return held;
  throw new HostError('DATAPATH_IN_USE', `another weir agent uses the datapath in ${folder}`, {
    hint: 'stop that agent first, or start this one with another --bpffs',
  });
}
