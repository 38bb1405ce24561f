/** Runs programs of the peer `servers`, on lab machines and in containers with `MOUNT`. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { peer } from '../support/peers.ts';

export const ROOT = peer('servers');
/** Which of these folders exist depends on the release of Debian. */
const ENTRIES = ['lib64', 'lib', 'usr/lib']
  .map((folder) => join(ROOT, folder))
  .filter((folder) => existsSync(folder))
  .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)));
const FOLDERS = ENTRIES.filter((path) => path.endsWith('-linux-gnu'));
const LOADER = ENTRIES.find((path) => path.includes('/ld-linux'))!;

/** Flags of `docker run` for containers that run these programs. */
export const MOUNT = ['--volume', `${ROOT}:${ROOT}:ro`];

/** Returns the command line of a program with its own libraries, whatever the machine or the image has. */
export function debianProgram(name: string, ...options: string[]): string[] {
  const loader = [LOADER, '--library-path', FOLDERS.join(':'), join(ROOT, 'bin', name)];
  return ['env', `PYTHONHOME=${join(ROOT, 'usr')}`, ...loader, ...options];
}
