/**
 * Carries branches between the user's clone and a sandbox's private clone. The sandbox sees the user's main as host/main,
 * and the user sees its agent/fix as weir/agent/fix.
 *
 * The sandboxes of all worktrees share weir/*, and so does a later sandbox of the same folder. So each one is first
 * mirrored to refs/weir/NAME/* of the user's clone. Only branches with new commits go on to weir/*, and none is deleted there.
 */
import { createHash } from 'node:crypto';
import { bind, type PrivateClone } from './clone.ts';
import { addObjects, COPY_NEW, lfsObjects } from './lfs.ts';
import { askGit, git } from './project.ts';

const SHOWN = 'refs/remotes/weir/';
/**
 * Moves the private clone to the user's branch $1, unless it has work that the user's branches lack. Otherwise it prints
 * the branch on which it stays.
 */
const CATCH_UP = `own=$(git rev-parse -q --verify "refs/heads/$1" || true); head=$(git rev-parse -q --verify HEAD || true)
if [ -z "$(git status --porcelain -uno)$(git rev-list -1 $head $own "refs/remotes/host/$1" --not --remotes)" ] &&
  git checkout -q --no-track -B "$1" "refs/remotes/host/$1"; then exit; fi
git merge-base --is-ancestor "refs/remotes/host/$1" HEAD || git rev-parse --abbrev-ref HEAD`;

/** Returns the prefix under which the user's clone has the branches of a sandbox as they were last fetched. */
export function mirrorOf({ saved }: Pick<PrivateClone, 'saved'>): string {
  // A ref cannot have each sequence of dots that a name can.
  return `refs/weir/${saved.name.replaceAll('.', '-')}/`;
}

/** Returns the commit of each ref below a prefix, by the rest of its name. */
function refsIn(project: string, prefix: string): Map<string, string> {
  const lines = git(project, 'for-each-ref', '--format=%(refname) %(objectname)', prefix).match(/.+/g) ?? [];
  return new Map(lines.map((line) => line.slice(prefix.length).split(' ') as [string, string]));
}

/** Returns a digest of the user's branches and of which one is current. It changes when there is something to send. */
export function branchDigest(project: string): string {
  const branches = git(project, 'for-each-ref', '--format=%(HEAD) %(objectname) %(refname)', 'refs/heads');
  return createHash('sha256').update(branches).digest('hex');
}

/** Copies the user's branches to host/* of the private clone. */
export function sendBranches(clone: PrivateClone): void {
  const flags = [
    '--quiet',
    '--no-verify',
    '--no-follow-tags',
    '--no-signed',
    '--recurse-submodules=no',
    '--prune',
  ];
  git(
    clone.project,
    'push',
    ...flags,
    ...clone.asServer('receive-pack'),
    '+refs/heads/*:refs/remotes/host/*',
  );
}

/** Moves the private clone to the user's branch, after `sendBranches`. Returns a line if it stays behind that. */
export function catchUp(clone: PrivateClone): string | undefined {
  const branch = askGit(clone.project, 'symbolic-ref', '--short', 'HEAD');
  const own = branch && clone.run(CATCH_UP, [branch]);
  return own
    ? `the sandbox stays on ${own}, where it has work; for your newest commits, have it merge host/${branch}`
    : undefined;
}

/**
 * Sets weir/BRANCH, and returns that name. If that would lose a commit of another sandbox, or clash with a longer or shorter
 * name, it takes a name with the commit's ID. `before` is the commit that this sandbox last had on the branch.
 */
function showBranch(project: string, branch: string, commit: string, before: string | undefined): string {
  const present = askGit(project, 'rev-parse', '--verify', SHOWN + branch) ?? '';
  const isLost =
    ![before, ''].includes(present) &&
    git(project, 'rev-list', '-1', present, '--not', commit, '--branches') !== '';
  const set = ['update-ref', '--create-reflog', '-m', 'weir sandbox'];
  if (!isLost && askGit(project, ...set, SHOWN + branch, commit, present) !== undefined)
    return `weir/${branch}`;
  const other = `${branch.replaceAll('/', '-')}-${commit.slice(0, 7)}`;
  git(project, ...set, SHOWN + other, commit);
  return `weir/${other}`;
}

/** Copies the private clone's branches to the user's. Returns the names in weir/* that have new commits. */
export function fetchBranches(clone: PrivateClone): string[] {
  const [{ project }, mirror] = [clone, mirrorOf(clone)];
  const before = refsIn(project, mirror);
  const objects = lfsObjects(project);
  if (objects !== undefined)
    addObjects(objects, (folder) =>
      clone.run(COPY_NEW, [], [...bind(objects, '/known', 'readonly'), ...bind(folder, '/new')]),
    );
  const flags = ['--quiet', '--no-tags', '--no-recurse-submodules', '--prune', '--no-prune-tags'];
  git(
    project,
    '-c',
    'fetch.fsckObjects=true',
    'fetch',
    ...flags,
    ...clone.asServer('upload-pack'),
    `+refs/heads/*:${mirror}*`,
  );
  return [...refsIn(project, mirror)]
    .filter(([branch, commit]) => commit !== before.get(branch))
    .filter(([, commit]) => git(project, 'rev-list', '-1', commit, '--not', '--branches') !== '')
    .map(([branch, commit]) => showBranch(project, branch, commit, before.get(branch)));
}

/** Deletes the mirror of a sandbox that is removed. Its branches in weir/* stay. */
export function forgetBranches(clone: Pick<PrivateClone, 'saved' | 'project'>): void {
  const mirror = mirrorOf(clone);
  for (const branch of refsIn(clone.project, mirror).keys())
    git(clone.project, 'update-ref', '-d', mirror + branch);
}
