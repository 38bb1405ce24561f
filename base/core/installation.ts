/** Finds the files that come with weir, and its version. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Returns where a path of the checkout or package is. Modules and bundles run at different depths of dist/. */
export function installedPath(path: string): string {
  const { url } = import.meta;
  return fileURLToPath(new URL(path, url.slice(0, url.lastIndexOf('/dist/') + 1)));
}

let build: { version: string; commit: string } | undefined;

/** Returns the version and the commit as they were at the first call: an upgrade replaces the files of a running agent. */
export function readBuild(): { version: string; commit: string } {
  const read = (path: string): string => readFileSync(installedPath(path), 'utf8');
  build ??= {
    version: (JSON.parse(read('package.json')) as { version: string }).version,
    commit: read('dist/commit').trim(),
  };
  return build;
}
