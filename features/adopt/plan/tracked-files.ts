/** Finds the Compose files that `weir adopt` would edit although git tracks them. */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { Finding } from './plan.ts';

/** A repository's settings can name a program to run. So that is turned off, and git runs as the owner of the folder. */
function isTracked(path: string): boolean {
  const cwd = dirname(path);
  const { uid, gid } = statSync(cwd);
  const settings = ['-c', 'safe.directory=*', '-c', 'core.fsmonitor=', '--literal-pathspecs'];
  const options = {
    cwd,
    env: { PATH: process.env['PATH'] },
    timeout: 10_000,
    ...(process.getuid?.() === 0 && { uid, gid }),
  };
  return (
    spawnSync('git', [...settings, 'ls-files', '--error-unmatch', '--', basename(path)], options).status === 0
  );
}

export function trackedFileFindings(files: readonly { path: string }[]): Finding[] {
  return files
    .filter(({ path }) => existsSync(path) && isTracked(realpathSync(path)))
    .map(({ path }) => ({
      kind: 'git',
      level: 'note',
      text: `${path}: git tracks it, so weir's lines can stop a pull, and a reset or checkout removes them`,
      remedy:
        'commit them if every host that uses the file has weir; otherwise add an untracked file with a last -f, for Compose and for weir adopt',
    }));
}
