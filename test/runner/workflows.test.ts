/** Checks what actionlint does not: that GitHub's workflows run only pinned actions, and that a bot proposes updates. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { isScalar, parse, parseDocument, visit } from 'yaml';
import { ROOT } from './checkout.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const WORKFLOWS = readdirSync(join(ROOT, '.github/workflows')).map((name) => `.github/workflows/${name}`);

/** Returns the actions of a workflow that lack a commit or the version beside it. An action's owner can move a tag. */
function unpinnedActions(workflow: string): string[] {
  const found: string[] = [];
  visit(parseDocument(workflow), {
    Pair(_, { key, value }) {
      if (!isScalar(key) || key.value !== 'uses' || !isScalar(value)) return;
      const action = String(value.value);
      const isPinned = /@[\da-f]{40}$/.test(action) && /^ v\d+\.\d+\.\d+$/.test(value.comment ?? '');
      if (!isPinned && !action.startsWith('./')) found.push(action);
    },
  });
  return found;
}

test('an action is pinned only by a whole commit with its version in a comment', () => {
  const commit = 'a'.repeat(40);
  const steps = [
    'uses: a/tag@v1.2.3 # v1.2.3',
    '{ name: inline, "uses": a/branch@main }',
    'uses: a/short@aaaaaaa # v1.2.3',
    `uses: a/bare@${commit}`,
    `uses: a/pinned@${commit} # v1.2.3`,
    'uses: ./own',
  ];
  assert.deepEqual(unpinnedActions(steps.map((step) => `- ${step}\n`).join('')), [
    'a/tag@v1.2.3',
    'a/branch@main',
    'a/short@aaaaaaa',
    `a/bare@${commit}`,
  ]);
});

test('the workflows use only pinned actions', () => {
  const faults = WORKFLOWS.flatMap((path) =>
    unpinnedActions(read(path)).map((action) => `${path}: write ${action} as NAME@COMMIT # vX.Y.Z`),
  );
  assert.deepEqual(faults, []);
});

test('a job of a workflow can only read, unless it asks for more itself', () => {
  for (const path of WORKFLOWS) assert.deepEqual(parse(read(path)).permissions, { contents: 'read' }, path);
});

test('Dependabot watches the actions, and each folder with a lock file of npm', () => {
  const folders = (parent: string): string[] =>
    readdirSync(join(ROOT, parent), { withFileTypes: true })
      .filter((entry) => entry.isDirectory() && !/^(\.|node_modules$|dist$)/.test(entry.name))
      .map(({ name }) => join(parent, name))
      .flatMap((folder) => [folder, ...folders(folder)]);
  const locked = ['/', ...folders('/')].filter((folder) =>
    existsSync(join(ROOT, folder, 'package-lock.json')),
  );
  const { updates } = parse(read('.github/dependabot.yml')) as { updates: Record<string, string>[] };
  assert.deepEqual(
    updates.map((update) => `${update['package-ecosystem']} ${update['directory']}`).toSorted(),
    ['github-actions /', ...locked.map((folder) => `npm ${folder}`)].toSorted(),
  );
});
