/** Finds the version of the installed etcd, and compares it with that of a cluster. */
import { execFile } from 'node:child_process';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const VERSION_MS = 10_000;
/** The last result, with the identity of the file. */
let known: { file: string; version: string | undefined } | undefined;

/** Returns a version such as "3.5.16"; undefined if etcd is not installed or does not run. */
export async function installedVersion(): Promise<string | undefined> {
  const paths = (process.env['PATH'] ?? '').split(':').map((folder) => join(folder, 'etcd'));
  const stat = paths.map((path) => statSync(path, { throwIfNoEntry: false })).find(Boolean);
  if (stat === undefined) return undefined;
  const file = `${stat.ino} ${stat.ctimeMs}`;
  if (known?.file !== file || known.version === undefined) {
    const run = promisify(execFile)('etcd', ['--version'], { timeout: VERSION_MS });
    const { stdout } = await run.catch(() => ({ stdout: '' }));
    known = { file, version: /Version: (\d+\.\d+\.\S+)/.exec(stdout)?.[1] };
  }
  return known.version;
}

/** Counts releases, so that 3.5 is one more than 3.4. */
function releaseNumber(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 100 + minor;
}

/**
 * Returns why a version cannot run beside members with these versions, or undefined if it can. A cluster has the release of
 * its oldest member, and accepts that one and the next.
 */
export function versionProblem(own: string, members: readonly string[]): string | undefined {
  const [oldest] = members.toSorted((a, b) => releaseNumber(a) - releaseNumber(b));
  if (oldest === undefined) return undefined;
  const ahead = releaseNumber(own) - releaseNumber(oldest);
  if (ahead < 0) return `its etcd ${own} is older than ${oldest} of the cluster: upgrade etcd there`;
  if (ahead > 1)
    return `its etcd ${own} is too new for ${oldest} of the cluster: upgrade one release at a time`;
  return undefined;
}
