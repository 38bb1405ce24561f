/** Runs programs of the peer `servers`, on lab machines and in containers with `MOUNT`. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { peer } from '../support/peers.ts';

export const ROOT = peer('servers');
const FOLDERS = ['lib', 'usr/lib'].flatMap((folder) =>
  readdirSync(join(ROOT, folder)).flatMap((name) =>
    name.endsWith('-linux-gnu') ? [join(ROOT, folder, name)] : [],
  ),
);
const LOADER = ['lib64', 'lib']
  .flatMap((folder) => readdirSync(join(ROOT, folder)).map((name) => join(ROOT, folder, name)))
  .find((path) => path.includes('/ld-linux'))!;

/** Flags of `docker run` for containers that run these programs. */
export const MOUNT = ['--volume', `${ROOT}:${ROOT}:ro`];

/** Returns the command line of a program with its own libraries, whatever the machine or the image has. */
export function debianProgram(name: string, ...options: string[]): string[] {
  const loader = [LOADER, '--library-path', FOLDERS.join(':'), join(ROOT, 'bin', name)];
  return ['env', `PYTHONHOME=${join(ROOT, 'usr')}`, ...loader, ...options];
}
