/**
 * Finds the database of the Podman that calls. It has the file open, so neither its flags (--root, --transient-store) nor
 * its variables and configuration files need to be interpreted.
 */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { basename } from 'node:path';

export const SQLITE = 'db.sql';
/** The relay, netavark and Podman, with room for wrappers. */
const MAX_ANCESTORS = 6;
/** For a caller whose files the agent cannot see. */
export const DEFAULT_STORE = `/var/lib/containers/storage/${SQLITE}`;

/** Returns the path of the SQLite database that a process or its nearest ancestor has open. */
export function findStore(caller = 0): string {
  for (let [pid, depth] = [caller, 0]; pid > 1 && depth < MAX_ANCESTORS; pid = parentPid(pid), depth++) {
    const open = openFiles(pid).find((path) => basename(path) === SQLITE);
    if (open !== undefined) return open;
  }
  return DEFAULT_STORE;
}

/** What a process has may be gone at any time. */
function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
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
