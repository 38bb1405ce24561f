/** Finds the files that come with weir, and its version. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Returns where a path of the checkout or package is. Modules and bundles run at different depths of dist/. */
export function installedPath(path: string): string {
  const { url } = import.meta;
  return fileURLToPath(new URL(path, url.slice(0, url.lastIndexOf('/dist/') + 1)));
}

/** Returns the version of package.json, and the commit that scripts/build has noted. */
export function readBuild(): { version: string; commit: string } {
  const { version } = JSON.parse(readFileSync(installedPath('package.json'), 'utf8')) as { version: string };
  return { version, commit: readFileSync(installedPath('dist/commit'), 'utf8').trim() };
}
