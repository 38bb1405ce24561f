/**
 * Finds the host's /proc, whether weir runs directly on the host or as a managed plugin of Docker, which is a
 * container. In that container, /proc/sys is read-only, and mounts are not visible to the host. So
 * `plugin-config/config.json` mounts the host's folders below /host, and code has to use those paths.
 */
import { existsSync } from 'node:fs';

const HOST_PROC = '/host/proc';

let hasHostProc: boolean | undefined;

/** Whether this process runs in a container with the host's files below /host. */
export function isContained(): boolean {
  return (hasHostProc ??= existsSync(`${HOST_PROC}/sys`));
}

/** Returns the path of the procfs with writable settings. */
export function hostProc(): string {
  return isContained() ? HOST_PROC : '/proc';
}
