import { statSync } from 'node:fs';
import { UserError } from '../../../base/core/index.ts';
import { inNetworkNamespace } from '../../../base/kernel/index.ts';
import type { AttachmentRecord } from './contract.ts';

/** Identifies the network namespace of a container. Throws UserError NAMESPACE_INVALID. */
export function containerNamespace(path: string): AttachmentRecord['namespace'] {
  let inode: number;
  try {
    // opening a pipe or a device could block the agent
    const stats = statSync(path);
    if (!stats.isFile()) throw new Error('it is another kind of file');
    inode = inNetworkNamespace(path, () => stats.ino);
  } catch (cause) {
    throw new UserError('NAMESPACE_INVALID', `${path} is no network namespace that the agent can open`, {
      cause,
      hint: "the runtime must run as root, in the host's namespaces",
    });
  }
  if (inode === statSync('/proc/self/ns/net').ino)
    throw new UserError('NAMESPACE_INVALID', `${path} is the network namespace of the host`, {
      hint: 'a container on the network of the host needs no plugin',
    });
  return { path, inode };
}
