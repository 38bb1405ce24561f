/** Finds the files that come with weir, and its version. */
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

/** Resolves a path relative to the root of the checkout or package. Modules and bundles run at different depths of dist/. */
export function installedPath(path: string): string {
  const { url } = import.meta;
  return fileURLToPath(new URL(path, url.slice(0, url.lastIndexOf('/dist/') + 1)));
}

let build: { version: string; commit: string } | undefined;

/** Returns the version and the commit as they were at the first call: an upgrade replaces the files of a running agent. */
export function readBuild(): { version: string; commit: string } {
  // scripts/package.d/runtime-files finds the files of a package by these calls
  build ??= {
    version: (JSON.parse(readFileSync(installedPath('package.json'), 'utf8')) as { version: string }).version,
    commit: readFileSync(installedPath('dist/commit'), 'utf8').trim(),
  };
  return build;
}

/** Returns the versions of the programs and libraries that scripts/package.d/assemble has added, by name. A clone has none. */
export function readBundled(): Record<string, string> {
  const file = installedPath('bundled.json');
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Record<string, string>) : {};
}
