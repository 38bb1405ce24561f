import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { after, test } from 'node:test';
import { protectedPaths, requireProtectable } from './in-place.ts';
import type { SavedSandbox } from './saved.ts';

const folder = realpathSync(mkdtempSync(join(tmpdir(), 'weir-in-place-')));
after(() => rmSync(folder, { recursive: true }));

function clone(script: string): string {
  const cwd = mkdtempSync(join(folder, 'clone-'));
  const start =
    'git init -q; mkdir -p .git/hooks; git -c user.name=a -c user.email=a@a commit -q --allow-empty -m a';
  execFileSync('sh', ['-ec', `${start}; ${script}`], { cwd, env: { PATH: process.env['PATH'] } });
  return cwd;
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
