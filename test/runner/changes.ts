/** Chooses long tests: those that concern a change, the order of a rotation, and the files of a shard. */
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { type Checkout, digest } from './checkout.ts';
import { type TestFile, words } from './test-files.ts';

const DAY_SECONDS = 24 * 3600;

/** Runs git and returns its output, or undefined if it fails. Tests run as root in the checkout of another user. */
export function git(root: string, ...args: string[]): string | undefined {
  const command = ['-C', root, '-c', 'safe.directory=*', '-c', 'core.quotePath=false', ...args];
  try {
    return execFileSync('git', command, { encoding: 'utf8', stdio: 'pipe', maxBuffer: Infinity }).trim();
  } catch {
    return undefined;
  }
}

function changedSince(root: string, base: string): string[] {
  const common = git(root, 'merge-base', '--end-of-options', base, 'HEAD');
  if (common === undefined)
    throw new Error(
      `"${base}" is no commit in the history of this checkout: name one such as main or HEAD~3`,
    );
  const edited = git(root, 'diff', '--name-only', '--no-renames', common);
  const added = git(root, 'ls-files', '--others', '--exclude-standard');
  return `${edited}\n${added}`.split('\n').filter(Boolean);
}

export interface Changes {
  base: string;
  paths: string[];
}

/** Returns the paths that differ from `base`, also uncommitted ones. The default is the main branch of the origin. */
export function findChanges(root: string, base?: string): Changes {
  const main = base ?? ['origin/main', 'main', 'HEAD'].find((name) => git(root, 'merge-base', name, 'HEAD'));
  if (main === undefined)
    throw new Error(`${root} is not a clone with git's history, so its changes are unknown`);
  return { base: main, paths: changedSince(root, main) };
}

/** Like `findChanges`. If nothing differs from main, as in CI after a merge, the day of commits before HEAD counts. */
export function findLatestChanges(root: string): Changes {
  const own = findChanges(root);
  if (own.paths.length > 0) return own;
  const dayBefore = Number(git(root, 'log', '-1', '--format=%ct')) - DAY_SECONDS;
  const older = git(root, 'rev-list', '-1', '--abbrev-commit', `--before=@${dayBefore} +0000`, 'HEAD');
  return findChanges(
    root,
    older || git(root, 'rev-list', '-1', '--abbrev-commit', '--max-parents=0', 'HEAD'),
  );
}

/**
 * Returns the first changed path that concerns a file: one of its own inputs, one that its suite names, or for a unit test
 * one in its folder. A change of another test concerns only that test.
 */
export function findConcern(
  file: TestFile,
  changed: readonly string[],
  checkout: Checkout,
): string | undefined {
  const inputs = new Set(checkout.inputsOf(file.path));
  if (file.suite.peers !== undefined) inputs.add('test/peers.txt');
  const folders = file.suite.part === 'unit' ? [dirname(file.path)] : words(file.suite.concerns);
  const isInFolders = (path: string): boolean =>
    !/\.(test\.ts|md)$/.test(path) && folders.some((folder) => `${path}/`.startsWith(`${folder}/`));
  return changed.find((path) => inputs.has(path) || isInFolders(path));
}

export interface Rotation {
  isConcerned: (file: TestFile) => boolean;
  /** When the file has last passed on this machine, or 0. */
  lastTime: (path: string) => number;
  /** Shuffles the files that have never run, so that a new machine starts with other ones for each commit. */
  commit: string;
}

/** Returns the concerned files and then the others, each with those first that have waited longest. */
export function orderForRotation(files: readonly TestFile[], rotation: Rotation): TestFile[] {
  const ranked = files.map((file) => ({
    file,
    rank: rotation.isConcerned(file) ? 0 : 1,
    time: rotation.lastTime(file.path),
    // Among those that have never run, the default run has tried most of a file without `.long` already.
    length: file.extent === 'default' ? 1 : 0,
    lot: digest(rotation.commit, file.path),
  }));
  ranked.sort(
    (a, b) => a.rank - b.rank || a.time - b.time || a.length - b.length || a.lot.localeCompare(b.lot),
  );
  return ranked.map(({ file }) => file);
}

/** `index` counts from 1. */
export interface Shard {
  index: number;
  count: number;
}

/** Deals the files out like cards, so that the slow ones of a suite are in different shards. */
export function filesOfShard(files: readonly TestFile[], { index, count }: Shard): TestFile[] {
  return files.filter((_, at) => at % count === index - 1);
}
