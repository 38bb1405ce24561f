/** What the records of another cluster report, and what their local copy holds. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { deleteOtherCopies, PeerRecords } from './peer-records.ts';
import { added, addressOf, HOST_RECORD, recordOf, removed, US } from './peer.test-support.ts';
import type { Change } from './records.ts';

const ASIA = { ...US, name: 'asia' };

function openCopies(context: TestContext) {
  const [store, journals] = [memoryStore(), temporaryFolder()];
  const apply = context.mock.fn<Store['apply']>(async (operations) => {
    for (const each of operations)
      await ('put' in each ? store.put(each.put, each.value) : store.delete(each.delete));
    return 1;
  });
  store.apply = apply;
  const restore = async (): Promise<PeerRecords> => {
    const records = new PeerRecords(US);
    await records.restore(store, journals);
    return records;
  };
  const keys = async (): Promise<string[]> => (await store.list('')).map(({ key }) => key);
  return { store, apply, restore, keys };
}

test('the copies of connected clusters stay, and nothing is written if there are no others', async (context) => {
  const { store, apply, keys } = openCopies(context);
  for (const peer of [US, ASIA]) {
    const records = new PeerRecords(peer);
    records.apply([added(1)]);
    await records.keepCopy(store);
  }
  await deleteOtherCopies(store, [US, ASIA]);
  assert.equal(apply.mock.callCount(), 2);
  await deleteOtherCopies(store, [ASIA]);
  assert.match((await keys()).join(), /^cluster\/mesh\/records\/asia-[^,]*$/);
});

test('a restored copy needs no write, and loses a record that is removed afterwards', async (context) => {
  const { store, restore, keys } = openCopies(context);
  const first = await restore();
  first.apply([added(1)]);
  await first.keepCopy(store);
  const next = await restore();
  assert.equal(next.isCopied, true);
  next.apply([removed(1)]);
  await next.keepCopy(store);
  assert.deepEqual(await keys(), []);
  next.apply([added(1), removed(1)]);
  assert.equal(next.isCopied, true);
});

test('a record of the copy that no longer passes the checks is deleted from it', async (context) => {
  const { store, restore, keys } = openCopies(context);
  const first = await restore();
  first.apply([added(1)]);
  await first.keepCopy(store);
  await store.put((await keys())[0]!, recordOf({ identity: 1 }));
  await (await restore()).keepCopy(store);
  assert.deepEqual(await keys(), []);
});

test('listeners hear only of records that have changed, and a record of an unknown kind is no problem', () => {
  const [records, heard] = [new PeerRecords(US), [] as unknown[]];
  records.onChange.add((...change) => void heard.push(change));
  const changes: Change[] = [['host/one', HOST_RECORD], added(1), ['later/two', HOST_RECORD]];
  for (const _ of [1, 2]) records.apply(changes);
  records.apply([removed(2), ['host/two']]);
  assert.deepEqual([heard, records.problem], [[[['one'], [addressOf(1)]]], undefined]);
});

test('at the limit of hosts, a known one can still change, and an invalid one is refused for its own reason', () => {
  const records = new PeerRecords(US);
  records.apply(Array.from({ length: 1_024 }, (_, at): Change => [`host/h${at}`, HOST_RECORD]));
  records.apply([['host/h0', { ...HOST_RECORD, session: 'second' }], ['host/gone']]);
  assert.deepEqual(
    [records.hosts.get('h0'), records.problem],
    [{ ...HOST_RECORD, session: 'second' }, undefined],
  );
  records.apply([['host/bad', 7]]);
  assert.equal(records.problem, 'host bad is ignored: its name or address is not valid');
  records.forgetRefused();
  assert.equal(records.problem, undefined);
});

test('the reasons of only a thousand refused records are kept', () => {
  const records = new PeerRecords(US);
  const numbers = Array.from({ length: 1_001 }, (_, at) => at);
  records.apply(numbers.map((number) => added(number, { identity: 1 })));
  records.apply(numbers.slice(0, -1).map(removed));
  assert.equal(records.problem, undefined);
});
