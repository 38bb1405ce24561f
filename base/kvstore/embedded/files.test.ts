/** What the embedded store accepts as its files, and what it leaves open. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { isOpen, keysOf, newFile, open } from './files.test-support.ts';

/** Returns a store with an empty journal, and these fields in its snapshot. */
function withSnapshot(fields: object): string {
  const file = newFile();
  mkdirSync(path.dirname(file));
  const snapshot = { format: 'weir-store', version: 1, revision: 5, entries: [], ...fields };
  writeFileSync(file, JSON.stringify(snapshot));
  writeFileSync(`${file}.journal`, '');
  return file;
}

test('a snapshot with a damaged header or entry is refused, and the error says which', async () => {
  const headers = [{ revision: -1 }, { revision: 1.5 }, { revision: '5' }, { entries: {} }];
  for (const fields of headers)
    await assert.rejects(open(withSnapshot(fields)), { code: 'STORE_CORRUPT', message: /header is damaged/ });
  for (const entry of [null, { 0: 'b' }, [7, 1, 1], ['b', -1, 1], ['b', '1', 1], ['b', 1]])
    await assert.rejects(open(withSnapshot({ entries: [['a', 1, 1], entry] })), {
      code: 'STORE_CORRUPT',
      message: /entry 2 is damaged/,
    });
});

test('a snapshot keeps null values and revisions, but no keys under a lease', async () => {
  const entries = [
    ['a', 2, null],
    ['b', 3, 1, 'lease'],
    ['c', 4, 1, null],
  ];
  const store = await open(withSnapshot({ entries }));
  assert.deepEqual(await store.list(''), [
    { key: 'a', value: null, revision: 2 },
    { key: 'c', value: 1, revision: 4 },
  ]);
  assert.equal(await store.put('d', 1), 6);
  await store.close();
});

test('a file that cannot be read is reported as that, not as missing', async () => {
  for (const [suffix, code] of [
    ['', 'STORE_UNREADABLE'],
    ['.journal', 'EISDIR'],
  ]) {
    const file = withSnapshot({});
    rmSync(file + suffix);
    mkdirSync(file + suffix);
    await assert.rejects(open(file), { code });
  }
});

test('a journal without its snapshot is refused with that reason', async () => {
  const file = newFile();
  const store = await open(file);
  await store.put('a', 1);
  await store.close();
  rmSync(file);
  await assert.rejects(open(file), { code: 'STORE_CORRUPT', message: /the store file is missing/ });
});

test('only the owner can read a new store, and a snapshot that a crash has interrupted is deleted', async () => {
  const file = newFile();
  await keysOf(file);
  writeFileSync(`${file}.1-1.tmp`, '{"format"');
  await keysOf(file);
  const folder = path.dirname(file);
  assert.deepEqual(readdirSync(folder).toSorted(), ['store.json', 'store.json.journal']);
  for (const each of [folder, file, `${file}.journal`]) assert.equal(statSync(each).mode & 0o077, 0);
});

test('the journal is closed with the store, and if the store is refused', async () => {
  const file = withSnapshot({});
  const journal = `${file}.journal`;
  const store = await open(file);
  await store.put('a', 1);
  assert.equal(isOpen(journal), true);
  await store.close();
  assert.equal(isOpen(journal), false);
  writeFileSync(file, JSON.stringify({ format: 'weir-store', version: 1, revision: 0, entries: [] }));
  await assert.rejects(open(file), /revisions 1 to 5 are missing/);
  assert.equal(isOpen(journal), false);
  rmSync(file);
  await assert.rejects(open(file), { code: 'STORE_CORRUPT' });
  assert.equal(isOpen(journal), false);
});

test('each call to a closed store fails', async () => {
  const store = await open(newFile());
  await store.close();
  for (const call of [store.list(''), store.revisionOf('a'), store.lease(10), store.delete('a')])
    await assert.rejects(call, /after close/);
  assert.throws(() => store.watch('', () => {}), /after close/);
});

test('revoking a lease sees the writes of its own group', async () => {
  const store = await open(newFile());
  const lease = await store.lease(10);
  for (const key of ['deleted', 'replaced', 'left']) await store.put(key, 1, { lease });
  await Promise.all([store.delete('deleted'), store.put('replaced', 2), lease.revoke()]);
  assert.deepEqual(
    (await store.list('')).map(({ key }) => key),
    ['replaced'],
  );
  await store.close();
});

test('a damaged line before an intact one is refused with its position', async () => {
  const file = newFile();
  const store = await open(file);
  await store.put('a', 1);
  await store.close();
  writeFileSync(`${file}.journal`, `damaged\n${readFileSync(`${file}.journal`, 'utf8')}`);
  await assert.rejects(keysOf(file), /damaged at byte 0/);
});
