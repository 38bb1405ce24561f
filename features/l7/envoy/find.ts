/**
 * Finds the installed Envoy for the setting `proxy-engine: envoy`; weir does not ship one. It checks that the version
 * is new enough, and that the unprivileged user as which weir runs Envoy can execute it.
 */
import { spawnSync } from 'node:child_process';
import { realpathSync, statSync } from 'node:fs';
import { dirname, isAbsolute } from 'node:path';
import { findProgram, type Program, programFolders } from '../find-program.ts';

const OLDEST = { major: 1, minor: 40 };
const FIX = `install Envoy ${OLDEST.major}.${OLDEST.minor} or newer in PATH or at envoy-path, or set proxy-engine to haproxy`;

/** Finds Envoy by its absolute path, or in PATH. If it is unusable, the returned problem says how to fix that. */
export function findEnvoy(program = 'envoy'): Program {
  const missing = isAbsolute(program) ? `${program} is not a file` : 'Envoy is not installed';
  return findProgram(program, programFolders(), examine) ?? { problem: `${missing}; ${FIX}` };
}

function examine(found: string): Program {
  const output = spawnSync(found, ['--version'], { encoding: 'utf8', timeout: 10_000 }).stdout ?? '';
  const [, version, major, minor] = /version: \w+\/((\d+)\.(\d+)[^/]*)\//.exec(output) ?? [];
  if (version === undefined) return { problem: `${found} does not print the version of Envoy; ${FIX}` };
  if ((Number(major) - OLDEST.major || Number(minor) - OLDEST.minor) < 0)
    return { problem: `${found} is version ${version}; ${FIX}` };
  const path = realpathSync(found);
  return isPublic(path)
    ? { path, version }
    : { problem: `Envoy runs without privileges, and cannot start from ${path}; move it to /usr/local/bin` };
}

/** Returns whether all users may execute a path, and enter each folder above it. */
function isPublic(path: string): boolean {
  // The root folder always counts as accessible, because spawn-proxy.ts makes that of a managed plugin so.
  return path === '/' || ((statSync(path).mode & 0o001) !== 0 && isPublic(dirname(path)));
}
