/** The allocator on a host of a cluster: it has a block of its own, and prefers the numbers that all hosts share. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { IdentityAllocator } from './identity-allocator.ts';
import { FakeClock, FakeRecords, HOUR } from './records.test-support.ts';

const [WEB, DB, CACHE] = [['container:id=web'], ['container:id=db'], ['container:id=cache']];
const COMMON = 1000;

/** The block begins at 300. The cluster has a common number for web only, and starts out of reach. */
async function start(records: Record<number | string, unknown> = {}, last = 310) {
  const [store, clock] = [new FakeRecords(), new FakeClock()];
  for (const [id, value] of Object.entries(records)) store.disk.set(`identities/${id}`, value);
  const cluster = { answer: undefined as number | undefined, claims: 0, extensions: 0 };
  const allocator = new IdentityAllocator({
    store,
    clock,
    numbers: {
      list: () => [{ first: 300, last: last + cluster.extensions }],
      extend: async () => ++cluster.extensions > 0,
      common: {
        has: (id, labels) => id === COMMON && labels[0] === WEB[0],
        claim: async () => (cluster.claims++, cluster.answer),
      },
    },
  });
  await allocator.load();
  const idOf = async (labels: string[], holder: string) => (await allocator.acquire(labels, holder)).id;
  const listed = (): string[] =>
    allocator.list().flatMap(({ id, endpoints }) => (id < 256 ? [] : `${id}:${endpoints}`));
  return { allocator, store, clock, cluster, idOf, listed };
}

test('a restart keeps the numbers of the block and the common ones, and deletes all others', async () => {
  const others = { 299: { labels: CACHE }, 311: { labels: CACHE }, 1001: { labels: WEB } };
  const { allocator, store, idOf, listed } = await start({
    ...others,
    302: { labels: DB },
    [COMMON]: { labels: WEB },
  });
  assert.deepEqual([listed(), allocator.usedOfBlocks], [['302:0', '1000:0'], 1]);
  assert.deepEqual([...store.disk.keys()], ['identities/302', 'identities/1000']);
  assert.equal(await idOf(CACHE, 'e1'), 303, 'the lower ones may have been freed just now');
});

test('a container keeps the number that it got during an outage, and later ones get the common number', async () => {
  const { allocator, clock, cluster, idOf, listed } = await start();
  allocator.endRestore();
  assert.equal(await idOf(WEB, 'e1'), 300);
  cluster.answer = COMMON;
  assert.deepEqual([await idOf(WEB, 'e1'), cluster.claims], [300, 1]);
  assert.deepEqual([await idOf(WEB, 'e2'), await idOf(WEB, 'e1')], [COMMON, 300]);
  assert.deepEqual(listed(), ['300:1', '1000:1']);
  await allocator.release('e1');
  assert.deepEqual(listed(), ['1000:1']);
  clock.ms += HOUR;
  assert.deepEqual(await allocator.collect(), [300]);
  cluster.answer = undefined;
  assert.deepEqual([await idOf(WEB, 'e3'), cluster.claims], [COMMON, 2]);
});

test('only containers that are restored get their duplicate back, and need no further block for it', async () => {
  const { allocator, cluster, idOf } = await start({ 300: { labels: WEB, holders: ['e1', 'e2'] } }, 300);
  assert.deepEqual([await idOf(WEB, 'e1'), cluster.extensions], [300, 0]);
  allocator.endRestore();
  cluster.answer = COMMON;
  assert.equal(await idOf(WEB, 'e2'), COMMON);
});

test('containers that start together share one claim, and no number is released meanwhile', async () => {
  const { allocator, cluster, idOf } = await start();
  cluster.answer = COMMON;
  assert.equal(allocator.isUnused(COMMON), true);
  const ids = Promise.all([idOf(WEB, 'e1'), idOf(WEB, 'e2')]);
  assert.equal(allocator.isUnused(COMMON), false);
  assert.deepEqual([await ids, cluster.claims], [[COMMON, COMMON], 1]);
  assert.deepEqual([allocator.isUnused(COMMON), allocator.isUnused(COMMON + 1)], [false, true]);
});

test('a common number that other labels still have on this host is not used', async () => {
  const { allocator, cluster, idOf } = await start({ [COMMON]: { labels: WEB } });
  cluster.answer = COMMON;
  assert.deepEqual([await idOf(DB, 'e1'), allocator.get(COMMON)?.labels], [300, WEB]);
});

test('a host takes a further block only for new labels, and only if no number has expired', async () => {
  const { allocator, clock, cluster, idOf } = await start({}, 300);
  assert.deepEqual([await idOf(WEB, 'e1'), await idOf(WEB, 'e2')], [300, 300]);
  for (const holder of ['e1', 'e2']) await allocator.release(holder);
  clock.ms += HOUR;
  assert.deepEqual([await idOf(DB, 'e3'), cluster.extensions], [300, 0]);
  assert.deepEqual([await idOf(CACHE, 'e4'), cluster.extensions], [301, 1]);
});

test('of two stored numbers for one label set, new containers get the first', async () => {
  const { idOf } = await start({ 301: { labels: DB }, 302: { labels: DB } });
  assert.equal(await idOf(DB, 'e1'), 301);
});

test('a number does not expire while its record is written', async () => {
  const { allocator, clock, idOf } = await start();
  const id = idOf(DB, 'e1');
  while (allocator.usedOfBlocks === 0) await Promise.resolve();
  clock.ms += HOUR;
  assert.deepEqual([await allocator.collect(), await id], [[], 300]);
});

test('a call that ends while a later one waits for the store does not cancel it, but a release does', async () => {
  const { allocator, idOf, listed } = await start({ 300: { labels: WEB } });
  await Promise.all([idOf(CACHE, 'e1'), idOf(DB, 'e1')]);
  assert.deepEqual(listed(), ['300:0', '301:0', '302:1']);
  await Promise.all([idOf(['container:id=new'], 'e1'), allocator.release('e1')]);
  assert.deepEqual(listed(), ['300:0', '301:0', '302:0', '303:0']);
});

test('a record with a wrong number or wrong labels stops the start', async () => {
  const records = [
    ...['3e2', '0x12c', '5', String(0x100_0001), String(0x200_0000 + 300)].map((id) => ({
      [id]: { labels: WEB },
    })),
    ...[null, {}, { labels: 'a' }, { labels: [...WEB, 1] }].map((value) => ({ 300: value })),
  ];
  for (const record of records)
    await assert.rejects(start(record), { code: 'IDENTITY_RECORD_INVALID' }, JSON.stringify(record));
});
