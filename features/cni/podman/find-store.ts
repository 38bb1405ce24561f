/**
 * When Podman calls weir's network plugin, weir must read the container's labels from Podman's SQLite database, its
 * "store". The path depends on Podman's flags (--root, --transient-store), variables and configuration files. Instead
 * of interpreting those, this file looks which database the calling Podman process has open.
 *
 * The agent knows only the process ID of the plugin program, the "relay" (../relay.c). Podman runs netavark, its
 * network tool, which runs the relay. So the search goes up through the relay's ancestors.
 */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { basename } from 'node:path';
import { unlessGone } from '../../../base/core/index.ts';

export const SQLITE = 'db.sql';
/** The number of processes to check: the relay, netavark and Podman, and some wrappers. */
const MAX_ANCESTORS = 6;
/** The database to use if the agent cannot see the caller's open files. */
export const DEFAULT_STORE = `/var/lib/containers/storage/${SQLITE}`;

/**
 * Returns the path of the SQLite database that a process or its nearest ancestor has open, or else DEFAULT_STORE.
 * `caller` is the relay's process ID.
 */
export function findStore(caller = 0): string {
  for (let [pid, depth] = [caller, 0]; pid > 1 && depth < MAX_ANCESTORS; pid = parentPid(pid), depth++) {
    const open = openFiles(pid).find((path) => basename(path) === SQLITE);
    if (open !== undefined) return open;
  }
  return DEFAULT_STORE;
}

function parentPid(pid: number): number {
  const status = unlessGone(() => readFileSync(`/proc/${pid}/status`, 'utf8'));
  return Number(/^PPid:\t(\d+)$/m.exec(status ?? '')?.[1] ?? 0);
}

function openFiles(pid: number): string[] {
  const folder = `/proc/${pid}/fd`;
  const descriptors = unlessGone(() => readdirSync(folder)) ?? [];
  return descriptors.flatMap((fd) => unlessGone(() => readlinkSync(`${folder}/${fd}`)) ?? []);
}
