import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';

export type HaproxyProgram = { path: string; version: string } | { problem: string };

const INSTALL = 'apt-get install haproxy';
const OLDEST = { major: 2, minor: 6 };

/** The last result. Callers may ask for each import, and the program seldom changes. */
let last: { file: string; program: HaproxyProgram } | undefined;

/** Finds HAProxy in these folders: by default, those of PATH and the system's. A problem says how to install it. */
export function findHaproxy(
  folders = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin'],
): HaproxyProgram {
  for (const path of folders.filter(Boolean).map((folder) => resolve(folder, 'haproxy'))) {
    const file = identityOf(path);
    if (file === undefined) continue;
    const program = last?.file === file ? last.program : examine(path);
    last = 'problem' in program ? undefined : { file, program };
    return program;
  }
  return { problem: `HAProxy is not installed; install it with: ${INSTALL}` };
}

function identityOf(path: string): string | undefined {
  try {
    const stat = statSync(path);
    return stat.isFile() ? `${path} ${stat.ino} ${stat.ctimeMs}` : undefined;
  } catch {
    return undefined; // PATH may contain anything
  }
}

function examine(path: string): HaproxyProgram {
  const output = spawnSync(path, ['-vv'], { encoding: 'utf8', timeout: 10_000 }).stdout ?? '';
  const [, version, major, minor] = /^HA-?Proxy version ((\d+)\.(\d+)\S*)/.exec(output) ?? [];
  const refuse = (what: string): HaproxyProgram => ({
    problem: `${path} ${what}; install HAProxy ${OLDEST.major}.${OLDEST.minor} or newer with: ${INSTALL}`,
  });
  if (version === undefined) return refuse('does not print its version');
  if ((Number(major) - OLDEST.major || Number(minor) - OLDEST.minor) < 0)
    return refuse(`is version ${version}`);
  return /^Built with PCRE2? version/m.test(output) ? { path, version } : refuse('was built without PCRE');
}
