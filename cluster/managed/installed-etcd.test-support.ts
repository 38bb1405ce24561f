/** A stand-in for the installed etcd, with any version. */
import { copyFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

interface InstalledEtcd extends Disposable {
  /** Replaces the program as a package manager does. The new one runs a shell script, by default for ever. */
  upgrade(version: string, script?: string): void;
}

/** Puts the stand-in first in PATH, until the result is disposed. */
export function installEtcd(first: string): InstalledEtcd {
  const folder = temporaryFolder();
  const path = process.env['PATH'];
  const upgrade = (version: string, script = 'while :; do sleep 0.1; done'): void => {
    const next = join(folder, 'next');
    copyFileSync('/bin/sh', next);
    renameSync(next, join(folder, 'program'));
    const answer = `[ "$1" != --version ] || exec echo etcd Version: ${version}`;
    writeFileSync(next, `#!/bin/sh\n${answer}\nexec ${folder}/program -c '${script}' "$@"\n`, {
      mode: 0o755,
    });
    renameSync(next, join(folder, 'etcd'));
  };
  upgrade(first);
  process.env['PATH'] = `${folder}:${path}`;
  return {
    upgrade,
    [Symbol.dispose]: () => {
      process.env['PATH'] = path;
    },
  };
}
