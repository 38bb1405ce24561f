import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { stopClock } from '../host.test-support.ts';
import { DomainLists } from './domain-lists.ts';
import { DomainSet, EXEMPT, NEVER } from '../../names/index.ts';
import { tryDomainEntry } from './entry.ts';

function add(lists: DomainLists, list: string, text: string, until = NEVER): Promise<unknown> {
  return lists.update(list, (former) => former.changed(() => true, [{ ...tryDomainEntry(text)!, until }]));
}
const clear = (lists: DomainLists, list: string): Promise<unknown> =>
  lists.update(list, async () => DomainSet.NONE);
const entriesOf = (lists: DomainLists, list: string): string[] =>
  lists.entries(list).map(({ entry }) => entry);
const differences = async (lists: DomainLists): Promise<number> =>
  (await lists.comparison().differences(new AbortController().signal)).length;

test('an emptied list has no file, and each change is announced', async () => {
  const folder = temporaryFolder();
  const lists = await DomainLists.open(folder);
  await clear(lists, 'a');
  await add(lists, 'a', 'ads.test');
  await clear(lists, 'a');
  assert.deepEqual([lists.onChange.count, lists.lists().size, readdirSync(folder)], [2, 0, []]);
});

test('a file with a changed name in it is unreadable, until its list is deleted', async () => {
  const folder = temporaryFolder();
  const path = join(folder, 'a.domains');
  await add(await DomainLists.open(folder), 'a', 'ads.test');
  writeFileSync(path, readFileSync(path, 'latin1').replace('ads', 'add'), 'latin1');
  writeFileSync(join(folder, 'other.list'), '');
  const lists = await DomainLists.open(folder);
  assert.deepEqual([[...lists.unreadable.keys()], lists.blocker('add.test')], [['a'], undefined]);
  await clear(lists, 'a');
  assert.deepEqual([lists.unreadable.size, readdirSync(folder)], [0, ['other.list']]);
});

test('a file that was deleted or could not be written is a difference until it is saved again', async () => {
  const folder = temporaryFolder();
  const path = join(folder, 'a.domains');
  await add(await DomainLists.open(folder), 'a', 'ads.test');
  const lists = await DomainLists.open(folder);
  assert.equal(await differences(lists), 0);
  rmSync(path);
  assert.equal(await differences(lists), 1);
  mkdirSync(join(path, 'in the way'), { recursive: true });
  await add(lists, 'a', 'more.test');
  assert.deepEqual([await differences(lists), lists.unsaved.size], [1, 1]);
  rmSync(path, { recursive: true });
  await lists.saveAgain();
  assert.equal(await differences(lists), 0);
  assert.deepEqual(entriesOf(await DomainLists.open(folder), 'a'), ['ads.test', 'more.test']);
});

test('a check says what lifts an entry, and nothing if another list still blocks the name', async () => {
  const lists = await DomainLists.open(temporaryFolder());
  await add(lists, 'a', 'ads.test');
  await add(lists, 'a', '@@||mine.ads.test^');
  await add(lists, EXEMPT, 'own.ads.test');
  const checked = (name: string): unknown[] => {
    const { blocked, entries, exemption } = lists.check(name);
    return [blocked, entries.length, exemption];
  };
  assert.deepEqual([...lists.lists().keys()], ['a']);
  assert.deepEqual(checked('free.test'), [false, 0, undefined]);
  assert.deepEqual(checked('own.ads.test'), [false, 1, 'own.ads.test is exempt']);
  assert.deepEqual(checked('mine.ads.test'), [false, 2, 'list a has the exception @@mine.ads.test']);
  await add(lists, 'manual', 'ads.test');
  assert.deepEqual(checked('mine.ads.test'), [true, 3, undefined]);
});

test('an entry that is added again keeps its later end, and the expiry waits only for entries that have one', async (context) => {
  const clock = stopClock(context);
  const lists = await DomainLists.open(temporaryFolder());
  await add(lists, 'lasting', 'a.test');
  assert.equal(await lists.removeExpired(), undefined);
  for (const seconds of [10, 60, 30]) await add(lists, 'a', 'ads.test', Date.now() / 1000 + seconds);
  const changes = lists.onChange.count;
  assert.deepEqual([await lists.removeExpired(), lists.onChange.count], [60_000, changes]);
  clock.uptime += 60;
  assert.deepEqual([await lists.removeExpired(), [...lists.lists().keys()]], [undefined, ['lasting']]);
});

test('an entry is listed so that adding the text gives the same one', async () => {
  const lists = await DomainLists.open(temporaryFolder());
  const texts = ['ads.test', '|only.test^', '||zip^', '@@|one.test^'];
  for (const text of texts) await add(lists, 'a', text);
  assert.deepEqual(entriesOf(lists, 'a'), texts);
});

test('a change counts the domains that it adds and removes', async () => {
  const lists = await DomainLists.open(temporaryFolder());
  await add(lists, 'a', 'one.test');
  assert.deepEqual(await add(lists, 'a', 'two.test'), { added: 1, removed: 0 });
  assert.deepEqual(await clear(lists, 'a'), { added: 0, removed: 2 });
});

test('a deleted file is noticed after each write, but not once its list is gone', async () => {
  const folder = temporaryFolder();
  const lists = await DomainLists.open(folder);
  await add(lists, 'a', 'ads.test');
  rmSync(join(folder, 'a.domains'));
  assert.equal(await differences(lists), 1);
  await clear(lists, 'a');
  writeFileSync(join(folder, 'a.domains'), '');
  assert.equal(await differences(lists), 0);
});

test('an entry blocks until its end, and a lasting one is listed without an end', async (context) => {
  const clock = stopClock(context);
  const lists = await DomainLists.open(temporaryFolder());
  await add(lists, 'a', 'ads.test', Date.now() / 1000 + 60);
  await add(lists, 'a', 'lasting.test');
  assert.deepEqual(
    [lists.blocker('ads.test'), lists.blocker('lasting.test')],
    [
      { list: 'a', entry: 'ads.test', expiresAt: '2030-01-01T00:01:00.000Z' },
      { list: 'a', entry: 'lasting.test' },
    ],
  );
  clock.uptime += 60;
  assert.equal(lists.blocker('ads.test'), undefined);
});

test('a blocked top-level domain does not block the container of that name', async () => {
  const lists = await DomainLists.open(temporaryFolder());
  await add(lists, 'a', '||zip^');
  assert.deepEqual([lists.blocker('a.zip')?.entry, lists.blocker('zip')], ['||zip^', undefined]);
});
