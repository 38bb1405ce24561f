import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '../../base/core/index.ts';
import type { Entry, Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { evict } from '../nodes/eviction.ts';
import { Claims } from './claims.ts';
import { CommonIdentities } from './identity-blocks.ts';

const ONE_NUMBER = { first: 0x80_0000, last: 0x80_0000 };
const [WEB, DB] = [['container:app=web'], ['container:app=db']];

function hostOf(name: string, shared: Store, numbers?: typeof ONE_NUMBER) {
  const claims = new Claims({ local: memoryStore(), shared, id: `id-${name}`, name, log: silentLog });
  return { claims, common: new CommonIdentities(claims, numbers) };
}

test('the number of a label set is the same in every cluster and version', async () => {
  assert.equal(await hostOf('a', memoryStore()).common.claim(WEB), 8468100);
});

test('other labels get a number only after its last host has released it or was evicted', async () => {
  const shared = memoryStore();
  const [a, b, c] = [
    hostOf('a', shared, ONE_NUMBER),
    hostOf('b', shared, ONE_NUMBER),
    hostOf('c', shared, ONE_NUMBER),
  ];
  assert.deepEqual([await a.common.claim(WEB), await b.common.claim(WEB)], [0x80_0000, 0x80_0000]);
  await a.common.release(() => true);
  assert.equal(await c.common.claim(DB), undefined);
  await evict(shared, 'b');
  assert.equal(await c.common.claim(DB), 0x80_0000);
  await b.claims.confirm();
  assert.deepEqual([b.common.has(0x80_0000, WEB), b.claims.lostShares], [false, 1]);
  await c.claims.releaseAll();
  assert.deepEqual(await shared.list('claims/'), []);
});

test('only the first claim waits for a store that does not answer, until it answers again', async () => {
  const shared = memoryStore();
  const { put } = shared;
  const { common } = hostOf('a', shared);
  let calls = 0;
  let answer = (): void => {};
  shared.put = (key, value) => (calls++, new Promise((resolve) => (answer = () => resolve(put(key, value)))));
  const [first, second] = await Promise.all([common.claim(WEB), common.claim(DB), sleep(1_100)]);
  assert.deepEqual([first, second, calls], [undefined, undefined, 1]);
  shared.put = put;
  answer();
  await common.review();
  assert.notEqual(await common.claim(DB), undefined);
});

test('a confirmation deletes the key of an interrupted claim', async () => {
  const entries = new Map<string, Entry>();
  let isCut = true;
  const { claims, common } = hostOf(
    'a',
    memoryStore(entries, () => isCut && entries.size > 0),
  );
  assert.deepEqual([await common.claim(WEB), entries.size], [undefined, 1]);
  isCut = false;
  assert.deepEqual([await claims.confirm(), entries.size], [true, 0]);
});
