import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { FolderChanges } from '../../base/kernel/index.ts';
import { ContainerIndex } from './container-index.ts';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';

const FIXED = { networks: { app: { IPAMConfig: { IPv4Address: '10.210.0.9' } } } };

/** `isAllowed` says for which keys the kernel has a watch left. */
function setUp(context: TestContext, isAllowed = (_key: string): boolean => true) {
  const folder = new FakeDockerFolder();
  const visited: string[] = [];
  const index = new ContainerIndex(() => {
    const changes = new FolderChanges();
    return {
      watch: (path, key) => (visited.push(key), isAllowed(key) && changes.watch(path, key)),
      take: () => changes.take(),
      close: () => changes.close(),
    };
  });
  context.after(() => index.close());
  const names = (): string[] => {
    index.update(folder.path);
    return index
      .all()
      .map(({ name }) => name)
      .toSorted();
  };
  const pathOf = (name: string): string => `${folder.path}/containers/${idOf(name)}`;
  /** Replaces the file as Docker does. */
  const rename = (name: string, to: string): void => {
    const file = `${pathOf(name)}/config.v2.json`;
    writeFileSync(
      `${file}.tmp`,
      JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), Name: `/${to}` }),
    );
    renameSync(`${file}.tmp`, file);
  };
  return { folder, index, visited, names, pathOf, rename };
}

for (const count of [10, 300])
  test(`an update among ${count} containers looks only at those that have changed`, (context) => {
    const { folder, visited, names, rename, pathOf } = setUp(context);
    for (let at = 0; at < count; at++) folder.container(`old${at}.`);
    names();
    visited.length = 0;
    folder.container('new');
    rename('old1.', 'other');
    rmSync(pathOf('old2.'), { recursive: true });
    assert.deepEqual([names().length, names().length], [count, count]);
    assert.deepEqual(visited, ['new', 'old1.', 'old2.'].map(idOf));
  });

for (const [condition, isAllowed] of [
  ['with watches', () => true],
  ['with a watch of the parent folder alone', (key: string) => key === ''],
  ['without watches', () => false],
] as const)
  test(`follows new, renamed, replaced and removed containers ${condition}`, (context) => {
    const { folder, index, names, pathOf, rename } = setUp(context, isAllowed);
    const claims = (): string[][] => (names(), [[...index.existing], [...index.configured()]]);
    mkdirSync(pathOf('web'), { recursive: true });
    assert.deepEqual(names(), []);
    folder.container('web', FIXED);
    assert.deepEqual(claims(), [[idOf('web')], ['10.210.0.9']]);
    rename('web', 'front');
    assert.deepEqual(
      [names(), index.named('web'), index.named('front')?.id],
      [['front'], undefined, idOf('web')],
    );
    rename('web', `${idOf('web').slice(0, 12)}_web`);
    assert.deepEqual(claims(), [[], ['10.210.0.9']]);
    folder.container('db');
    rmSync(pathOf('web'), { recursive: true });
    assert.deepEqual(claims(), [[idOf('db')], []]);
  });

test('follows a folder of containers that was replaced', (context) => {
  const { folder, names } = setUp(context);
  const parent = `${folder.path}/containers`;
  folder.container('a');
  assert.deepEqual(names(), ['a']);
  renameSync(parent, `${parent}.old`);
  assert.throws(names, /ENOENT/);
  folder.container('b');
  assert.deepEqual(names(), ['b']);
  rmSync(parent, { recursive: true });
  folder.container('c');
  assert.deepEqual(names(), ['c']);
});

const MAX_EVENTS = Number(readFileSync('/proc/sys/fs/inotify/max_queued_events', 'utf8'));

test(
  'finds a container whose report the kernel has dropped',
  { skip: MAX_EVENTS > 20_000 && 'the queue of inotify is too long' },
  (context) => {
    const { folder, names, pathOf } = setUp(context);
    folder.container('a');
    names();
    // the kernel merges equal reports in a row
    for (let at = 0; at < MAX_EVENTS; at++) writeFileSync(`${pathOf('a')}/${at % 2}`, '', { flag: 'a' });
    folder.container('b');
    assert.deepEqual(names(), ['a', 'b']);
  },
);
