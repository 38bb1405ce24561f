import assert from 'node:assert/strict';
import { existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { entriesOf } from './host.test-support.ts';
import { StoredLists } from './stored-lists.ts';

const LIST = { entries: entriesOf('20.0.0.1'), scope: {} };

async function open() {
  const stored = await StoredLists.open(temporaryFolder());
  await stored.put('a', LIST);
  const path = (name: string): string => join(stored.folder, name);
  /** Makes writes to a file fail, also for root. Returns a function that ends that. */
  const obstruct = (name: string): (() => void) => {
    rmSync(path(name));
    mkdirSync(join(path(name), 'in the way'), { recursive: true });
    return () => rmSync(path(name), { recursive: true });
  };
  return { stored, path, obstruct };
}

test('the firewall hears only of sets, and prepares only for one with entries', async () => {
  const { stored } = await open();
  const events: string[] = [];
  stored.onSetPrepare.add(async (name) => void events.push(`prepare ${name}`));
  stored.onSetChanged.add(() => void events.push('changed'));
  await stored.put('a', LIST);
  await stored.put('office', { ...LIST, scope: { set: true } });
  await stored.put('office', { entries: entriesOf(), scope: { set: true } });
  assert.deepEqual(events, ['prepare office', 'changed', 'changed']);
});

test('a list is unsaved until it is written, and its file does not count as changed meanwhile', async () => {
  const { stored, obstruct } = await open();
  const free = obstruct('a.list');
  await stored.put('a', LIST);
  assert.deepEqual([[...stored.unsaved.keys()], stored.changedFiles()], [['a'], []]);
  free();
  await stored.saveAgain();
  assert.equal(stored.unsaved.size, 0);
});

test('confirming a change removes the former version, and leaves the file of the list as it is', async () => {
  const { stored, path } = await open();
  const { ino } = statSync(path('a.list'));
  await stored.keep('a', 60);
  await stored.dropFormer('a');
  assert.deepEqual(
    [existsSync(path('a.former')), statSync(path('a.list')).ino, stored.unsaved.size],
    [false, ino, 0],
  );
});

test('a new former version stays, although the one before it could not be removed', async () => {
  const { stored, path, obstruct } = await open();
  await stored.keep('a', 60);
  const free = obstruct('a.former');
  await stored.dropFormer('a');
  free();
  await stored.keep('a', 60);
  await stored.put('a', LIST);
  assert.equal(existsSync(path('a.former')), true);
});
