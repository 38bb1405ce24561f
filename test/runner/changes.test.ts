import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { filesOfShard, findChanges, findConcern, findLatestChanges, orderForRotation } from './changes.ts';
import { Checkout } from './checkout.ts';
import { exampleCheckout, writeFiles } from './example.test-support.ts';
import { findTestFiles, type TestFile } from './test-files.ts';

const checkout = new Checkout();
const files = findTestFiles(checkout.files);
const concernedBy = (path: string): string[] =>
  files.filter((file) => findConcern(file, [path], checkout) !== undefined).map((file) => file.path);

function commit(root: string, day: number, edits: Record<string, string>): void {
  writeFiles(root, edits);
  const date = `2030-01-${day}T12:00:00Z`;
  const env = { PATH: process.env['PATH'], GIT_AUTHOR_DATE: date, GIT_COMMITTER_DATE: date };
  const script =
    'git init -q -b main && git add . && git -c user.name=test -c user.email=test@example commit -qm edit';
  execFileSync('sh', ['-c', script], { cwd: root, env, stdio: 'pipe' });
}

test('the changes are those since a base or since main, and the latest of a clean clone those of a day', () => {
  const root = exampleCheckout({});
  commit(root, 10, { first: '' });
  commit(root, 12, { old: '' });
  commit(root, 20, { recent: '' });
  commit(root, 20, { 'with space/é': '' });
  assert.deepEqual(findChanges(root).paths, []);
  assert.deepEqual(findLatestChanges(root).paths, ['recent', 'with space/é']);
  writeFiles(root, { first: 'edited', untracked: '' });
  assert.deepEqual(findChanges(root).paths, ['first', 'untracked']);
  assert.deepEqual(findChanges(root, 'HEAD~1').paths, ['first', 'with space/é', 'untracked']);
  assert.throws(() => findChanges(root, 'mian'), /"mian" is no commit/);
});

test('a change of a feature concerns its lab and unit tests, and not those of other features', () => {
  const concerned = concernedBy('features/block/block-lists.ts');
  assert.ok(concerned.includes('test/lab/block.long.test.ts'));
  assert.ok(concerned.some((path) => path.startsWith('features/block/')));
  assert.ok(!concerned.includes('test/lab/floating.long.test.ts'));
});

test('a change of a test, of its support code or of a page that it follows concerns only the tests that use it', () => {
  assert.deepEqual(concernedBy('test/lab/swarm.long.test.ts'), ['test/lab/swarm.long.test.ts']);
  assert.ok(concernedBy('test/lab/ssh-lab.ts').includes('test/lab/firewall-commands.long.test.ts'));
  assert.ok(!concernedBy('test/lab/ssh-lab.ts').includes('test/lab/swarm.long.test.ts'));
  assert.ok(concernedBy('test/peers.txt').includes('test/lab/kubernetes.long.test.ts'));
  assert.ok(concernedBy('test/lab/talk.c').includes('test/lab/churn.long.test.ts'));
  assert.ok(concernedBy('test/api/ipam-store-writer.ts').includes('test/api/ipam-store-crash.test.ts'));
  assert.ok(concernedBy('docs/tutorial.md').includes('test/lab/tutorial.variants.test.ts'));
  assert.ok(!concernedBy('docs/tutorial.md').includes('test/lab/swarm.long.test.ts'));
});

test('a rotation starts with the concerned files, and then takes those that have waited longest', () => {
  const [a, b, c, d] = files as [TestFile, TestFile, TestFile, TestFile];
  const times = { [a.path]: 30, [b.path]: 10, [c.path]: 40, [d.path]: 20 };
  const rotation = {
    isConcerned: (file: TestFile) => file === c,
    lastTime: (path: string) => times[path]!,
    commit: '',
  };
  assert.deepEqual(orderForRotation([a, b, c, d], rotation), [c, b, d, a]);
});

test('on a new machine, each commit starts the rotation with other files', () => {
  const firstFor = (id: string): unknown =>
    orderForRotation(files, { isConcerned: () => false, lastTime: () => 0, commit: id }).slice(0, 10);
  assert.notDeepEqual(firstFor('one'), firstFor('two'));
});

test('the shards together have each file once', () => {
  const all = [1, 2, 3].flatMap((index) => filesOfShard(files, { index, count: 3 }));
  assert.deepEqual(all.map(({ path }) => path).sort(), files.map(({ path }) => path).sort());
});
