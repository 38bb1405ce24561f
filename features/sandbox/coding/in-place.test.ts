import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { bind } from './clone.ts';
import { inPlaceMounts, protectedPaths, requireProtectable } from './in-place.ts';
import type { SavedSandbox } from './saved.ts';

const folder = temporaryFolder();

function clone(script: string): string {
  const cwd = mkdtempSync(join(folder, 'clone-'));
  const start =
    'git init -q; mkdir -p .git/hooks; git -c user.name=a -c user.email=a@a commit -q --allow-empty -m a';
  execFileSync('sh', ['-ec', `${start}; ${script}`], { cwd, env: { PATH: process.env['PATH'] } });
  return cwd;
}

/** Returns each mount as `SOURCE TARGET [readonly]`, and the files that were written for the sandbox. */
function mountsOf(project: string): { mounts: string[]; files: Record<string, string> } {
  const files: Record<string, string> = {};
  const saved = sketchOf<SavedSandbox>({
    file: (name) => `/saved/${name}`,
    replace: (name, text) => void (files[name] = text),
  });
  const mounts = inPlaceMounts(saved, project, '/work/shop')
    .filter((word) => word !== '--mount')
    .map((word) =>
      word
        .replace(project, '.')
        .replace('type=bind,source=', '')
        .replace(/,(target=)?/g, ' '),
    );
  return { mounts, files };
}

test('hooks, settings, submodules and worktrees in the folder are protected', () => {
  const project = clone(`touch shared; git config include.path ../shared; git worktree add -q second
    mkdir -p .husky/_ lib/sub; git config core.hooksPath .husky/_; touch check; ln -s ../../check .husky/_/pre-push
    git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),lib/sub`);
  const paths = protectedPaths(project).map((path) => relative(project, path));
  assert.deepEqual(paths.toSorted(), ['.husky', 'check', 'lib/sub', 'second', 'shared']);
});

test('a path that the coding agent could create or replace is refused', () => {
  for (const script of [
    'git config includeIf.onbranch:a.path ../missing',
    'mkdir real; ln -s real link; git config core.hooksPath link',
    'git config core.hooksPath .',
    'ln -s ../../missing .git/hooks/pre-commit',
  ])
    assert.throws(() => protectedPaths(clone(script)), /could replace/, script);
});

test('a folder is refused if it has the rules, or if its .git can be reached by another name', () => {
  const saved = { path: '/elsewhere/shop' } as SavedSandbox;
  const project = clone('');
  requireProtectable(saved, project);
  const within = { path: join(project, 'data/shop') } as SavedSandbox;
  assert.throws(() => requireProtectable(within, project), /contains the sandbox's rules/);
  assert.throws(() => requireProtectable(saved, clone('ln -s .git .GIT')), /ignores the case/);
  assert.throws(() => requireProtectable(saved, clone('mv .git real; ln -s real .git')), /symbolic link/);
});

test('a clone is refused unless it is on a branch with a commit', () => {
  const saved = { path: '/elsewhere/shop' } as SavedSandbox;
  for (const script of ['git checkout -q --detach', 'git checkout -q --orphan new'])
    assert.throws(() => requireProtectable(saved, clone(script)), /not on a branch/, script);
});

test('hooks that do not exist yet are read-only too, and the folders above them cannot be renamed', () => {
  const project = clone('git config core.hooksPath tools/git/hooks');
  assert.deepEqual(mountsOf(project).mounts, [
    '. /work/shop',
    '/saved/clone/.git /work/shop/.git',
    './tools/git /work/shop/tools/git',
    './tools /work/shop/tools',
    './tools/git/hooks /work/shop/tools/git/hooks readonly',
  ]);
});

test("in a linked worktree, a read-only file leads to the sandbox's repository", () => {
  const project = join(clone('git worktree add -q second'), 'second');
  assert.deepEqual(mountsOf(project), {
    mounts: [
      '. /work/shop',
      '/saved/clone/.git /work/.sandbox-git',
      '/saved/git-link /work/shop/.git readonly',
    ],
    files: { 'git-link': 'gitdir: /work/.sandbox-git\n' },
  });
});

test('a comma or a quote in a path adds no field to its mount', () => {
  assert.deepEqual(bind('/a,"b"', '/c'), ['--mount', 'type=bind,"source=/a,""b""",target=/c']);
});

test('hooks outside the folder need not exist, a deleted worktree is skipped, and a folder covers what is in it', () => {
  assert.deepEqual(
    protectedPaths(clone('git config core.hooksPath ../no-hooks; git worktree add -q gone; rm -r gone')),
    [],
  );
  const project = clone(`mkdir hooks; touch hooks/settings
    git config core.hooksPath hooks; git config include.path ../hooks/settings`);
  assert.deepEqual(protectedPaths(project), [join(project, 'hooks')]);
});
