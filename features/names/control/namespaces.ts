/** Passes the network namespaces of containers to the resolver, which cannot open their files. */
import { openSync, statSync } from 'node:fs';
import { isNamespace } from '../../../network/datapath/index.ts';
import type { ResolverItems } from './items.ts';

/** Returns the key of a namespace in the items. Its inode is not reused while the resolver has it open. */
export function namespaceKey(path: string): string {
  return String(statSync(path, { throwIfNoEntry: false })?.ino);
}

/** Sets the item for a namespace, and returns its key; undefined if the namespace does not exist. */
export function holdNamespace(items: ResolverItems, path: string | undefined): string | undefined {
  if (path === undefined || !isNamespace(path)) return undefined;
  const key = namespaceKey(path);
  try {
    items.hold('namespace', key, () => [openSync(path, 'r')]);
    return key;
  } catch {
    return undefined; // The container has just ended.
  }
}
