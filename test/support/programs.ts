/** Finds programs of this machine, which differ in name and place between systems. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** Returns the path of the first of these commands that is on the PATH. */
export function findProgram(...names: string[]): string | undefined {
  const folders = (process.env['PATH'] ?? '').split(':');
  return names
    .flatMap((name) => folders.map((folder) => join(folder, name)))
    .find((path) => existsSync(path));
}

/** Chrome comes first, because Ubuntu's Chromium is a snap, which does not see the tests' temporary files. */
export function findBrowser(): string | undefined {
  return findProgram('google-chrome', 'chromium', 'chromium-browser');
}
