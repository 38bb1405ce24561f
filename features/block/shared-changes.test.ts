import assert from 'node:assert/strict';
import { readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { ChangeLog, type SharedChange } from './change-log.ts';
import { SharedChanges } from './shared-changes.ts';

const NO_BODY = Buffer.alloc(0);

function changeAt(time: number, entries: string, more: Partial<SharedChange> = {}): SharedChange {
  return { id: `${time}-0`, list: 'l', how: 'add', entries: entries.split(' '), query: {}, ...more };
}

function open() {
  const folder = temporaryFolder();
  const host = { applied: [] as string[], refusal: '' };
  const shared = new SharedChanges(new ChangeLog(folder), {
    has: () => false,
    apply: async ({ how, entries = [] }) => {
      if (host.refusal !== '') throw new Error(host.refusal);
      host.applied.push(`${how} ${entries.join(' ')}`);
      return { list: 'l', entries: 0, added: 0, removed: 0, warnings: ['applied'] };
    },
  });
  const receive = (change: SharedChange, isLate = false) => shared.receive(change, NO_BODY, isLate);
  return { folder, host, shared, receive, ids: () => shared.log.current().map(({ id }) => id) };
}

test('a change that arrives twice is applied once', async () => {
  const { host, receive } = open();
  assert.deepEqual(await receive(changeAt(1, 'a')), ['applied']);
  for (const isLate of [false, true]) assert.deepEqual(await receive(changeAt(1, 'a'), isLate), []);
  await receive(changeAt(2, 'b'));
  assert.deepEqual(host.applied, ['add a', 'add b']);
});

test('a refused change is tried again for its own command, but never late', async () => {
  const { host, shared, receive, ids } = open();
  host.refusal = 'lock-out';
  assert.deepEqual(await receive(changeAt(1, 'a'), true), []);
  host.refusal = '';
  await receive(changeAt(1, 'a'), true);
  assert.deepEqual([host.applied, shared.warnings().length], [[], 1]);
  await receive(changeAt(1, 'a'));
  assert.deepEqual([host.applied, shared.warnings(), ids()], [['add a'], [], ['1-0']]);
});

test('an expired or replaced change is not applied, and is an error unless it is late', async () => {
  const { host, receive } = open();
  await receive(changeAt(5, 'a', { how: 'delete' }));
  for (const change of [changeAt(4, 'a'), changeAt(6, 'b', { expiresAt: 1 })]) {
    await assert.rejects(receive(change), /compare the clocks/);
    assert.deepEqual(await receive(change, true), []);
  }
  assert.deepEqual(host.applied, ['delete a']);
});

test('after an older change, the newer ones are repeated, except those that were refused', async () => {
  const { host, receive, ids } = open();
  await receive(changeAt(1, 'a'));
  await receive(changeAt(3, 'c'));
  host.refusal = 'lock-out';
  await receive(changeAt(4, 'd'), true);
  host.refusal = '';
  await receive(changeAt(2, 'b'), true);
  assert.deepEqual(host.applied, ['add a', 'add c', 'add b', 'add c']);
  assert.deepEqual(ids(), ['1-0', '2-0', '3-0', '4-0']);
});

test('the log keeps a change until a later one of its list makes it pointless', () => {
  const soon = { expiresAt: Date.now() + 3_600_000 };
  const isKept = (earlier: SharedChange, later: SharedChange): boolean => {
    const log = new ChangeLog(temporaryFolder());
    for (const change of [earlier, later]) log.add(change, NO_BODY);
    return log.current().includes(earlier);
  };
  const deletion = { how: 'delete' } as const;
  for (const [earlier, later, expected] of [
    [changeAt(1, 'a'), changeAt(2, 'a b'), false],
    [changeAt(1, 'a', soon), changeAt(2, 'a'), false],
    [changeAt(1, 'a'), changeAt(2, 'a', deletion), false],
    [changeAt(1, 'a b'), changeAt(2, 'a', deletion), true],
    [changeAt(1, 'a'), changeAt(2, 'a', soon), true],
    [changeAt(1, 'a', deletion), changeAt(2, 'a'), true],
    [changeAt(1, 'a'), changeAt(2, 'a', { list: 'other' }), true],
    [changeAt(2, 'a'), changeAt(1, 'a'), true],
  ] as const)
    assert.equal(isKept(earlier, later), expected, JSON.stringify([earlier, later]));
});

test('a log without changes has no file, and a deleted file is written again', async () => {
  const { folder, shared, receive } = open();
  await shared.log.save();
  assert.deepEqual(readdirSync(folder), []);
  await receive(changeAt(1, 'a'));
  rmSync(join(folder, 'changes.json'));
  await shared.log.save();
  assert.deepEqual(new ChangeLog(folder).current(), [changeAt(1, 'a')]);
});

test('a deletion with an end makes an earlier change pointless, and an import counts beyond its end', () => {
  const log = new ChangeLog(temporaryFolder());
  const deletion = changeAt(2, 'a', { how: 'delete', expiresAt: 1 });
  const imported: SharedChange = { id: '3-0', list: 'other', how: 'import', query: {}, expiresAt: 1 };
  for (const change of [changeAt(1, 'a'), deletion, imported, changeAt(4, 'b', { expiresAt: 1 })])
    log.add(change, NO_BODY);
  assert.deepEqual([log.current(), log.current('other')], [[deletion, imported], [imported]]);
});

test('the refusal of a change is forgotten with that change, and no other is', () => {
  const log = new ChangeLog(temporaryFolder());
  for (const change of [changeAt(1, 'a'), changeAt(2, 'b')]) {
    log.add(change, NO_BODY);
    log.state.refusals.set(change.id, 'lock-out');
  }
  log.add(changeAt(3, 'a', { how: 'delete' }), NO_BODY);
  assert.deepEqual([...log.state.refusals.keys()], ['2-0']);
});

test('a stored change without a time is skipped', () => {
  const folder = temporaryFolder();
  const changes = [changeAt(1, 'a', { id: 'damaged' }), changeAt(2, 'b')];
  writeFileSync(join(folder, 'changes.json'), JSON.stringify({ changes }));
  assert.deepEqual(new ChangeLog(folder).current(), changes.slice(1));
});

test('the log and the body of an import are not written again without need', async () => {
  const folder = temporaryFolder();
  const log = new ChangeLog(folder);
  const inodes = (): number[] => readdirSync(folder).map((name) => statSync(join(folder, name)).ino);
  log.add({ id: '1-0', list: 'l', how: 'import', query: {} }, Buffer.from('a'));
  await log.save();
  const before = inodes();
  await log.save();
  assert.deepEqual(inodes(), before);
  log.add(changeAt(2, 'b'), NO_BODY);
  await log.save();
  assert.equal(inodes()[0], before[0]);
});

test('only a late change gets the time that is left, and only if it has an end', async (context) => {
  const seconds: unknown[] = [];
  const shared = new SharedChanges(new ChangeLog(temporaryFolder()), {
    has: () => false,
    apply: async ({ query }) => {
      seconds.push(query.seconds);
      return { list: 'l', entries: 0, added: 0, removed: 0, warnings: [] };
    },
  });
  context.mock.method(Date, 'now', () => 0);
  const timed = { expiresAt: 10_000, query: { seconds: 60 } };
  await shared.receive(changeAt(1, 'a', timed), NO_BODY, false);
  await shared.receive(changeAt(2, 'b', timed), NO_BODY, true);
  await shared.receive(changeAt(3, 'c'), NO_BODY, true);
  assert.deepEqual(seconds, [60, 10, undefined]);
});

test('only an import has a body, which the next agent has too, until a later import replaces it', async () => {
  const folder = temporaryFolder();
  const log = new ChangeLog(folder);
  const importAt = (time: number): SharedChange => ({ id: `${time}-0`, list: 'l', how: 'import', query: {} });
  for (const change of [importAt(1), importAt(2), changeAt(3, 'a')]) {
    log.state.upToDate.add('host2');
    log.add(change, Buffer.from(change.id));
    await log.save();
  }
  const next = new ChangeLog(folder);
  const bodies = await Promise.all(next.current().map((change) => next.readBody(change)));
  assert.deepEqual(
    [bodies.map(String), readdirSync(folder), next.state.upToDate.size],
    [['2-0', ''], ['2-0.gz', 'changes.json'], 0],
  );
});

test("a command's change follows those of a clock that is ahead, and is stored at once", async (context) => {
  const { folder, shared, receive } = open();
  context.mock.method(Date, 'now', () => 1_000);
  await receive(changeAt(1, 'a', { id: '00000000005000-0' }));
  assert.equal(new ChangeLog(folder).current().length, 1);
  const result = { list: 'l', entries: 0, added: 0, removed: 0, warnings: [] };
  for (const [entry, query] of Object.entries({ b: {}, c: { seconds: 60 } }))
    await shared.originate({ how: 'add', list: 'l', entries: [entry], query }, async () => result, []);
  assert.deepEqual(
    new ChangeLog(folder).current().map(({ id, expiresAt }) => [Number.parseInt(id, 10), expiresAt]),
    [
      [5000, undefined],
      [5001, undefined],
      [5002, 61_000],
    ],
  );
});
