import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { countTurns } from '../../../base/core/turns.test-support.ts';
import type { BpfMap } from '../../../base/kernel/index.ts';
import { blockEntrySize, blockKeySize } from '../../../bpf/index.ts';
import { Entries } from '../entries.ts';
import { entriesOf, prefixOf, textsOf } from '../host.test-support.ts';
import { MAPPED } from '../prefix.ts';
import { EntryMap, type Groups } from './entry-map.ts';

const [A, B, WIDE] = ['20.0.0.1', '20.0.0.2', '30.0.0.0/8'];

/** A BPF map in memory. `calls` has each batch that changes it, and each read. */
function memoryMap(keySize: number) {
  const [values, calls] = [new Map<string, Buffer>(), [] as string[]];
  const change = (name: string, keys: Buffer, count: number): string[] => {
    if (count > 0) calls.push(`${name} ${count}`);
    return Array.from({ length: count }, (_, at) => keys.toString('hex', at * keySize, (at + 1) * keySize));
  };
  const map = sketchOf<BpfMap>({
    keySize,
    updateBatch: (keys, all, count) => {
      for (const [at, key] of change('update', keys, count).entries())
        values.set(key, Buffer.from(all.subarray(at * blockEntrySize, (at + 1) * blockEntrySize)));
    },
    deleteBatch: (keys, count) => {
      for (const key of change('delete', keys, count)) values.delete(key);
    },
    *batches() {
      calls.push('read');
      const keys = Buffer.from([...values.keys()].join(''), 'hex');
      yield { keys, values: Buffer.concat([...values.values()]), count: values.size };
    },
  });
  return { map, values, calls };
}

async function written(groups: Groups) {
  const [trie, hash] = [memoryMap(blockKeySize), memoryMap(4)];
  const open = (): EntryMap => new EntryMap(trie.map, hash.map);
  const entries = open();
  await entries.write(groups);
  for (const { calls } of [trie, hash]) calls.length = 0;
  return { trie, hash, entries, open };
}

const only = (entries: Entries): Groups => new Map([[0, entries]]);
const textsIn = (groups: Groups) => Object.fromEntries([...groups].map(([at, each]) => [at, textsOf(each)]));

test('only single IPv4 addresses that lose all packets are in the hash map, and all entries are read back', async () => {
  const groups = new Map([
    [0, entriesOf(A, WIDE, '2001:db8::1')],
    [7, entriesOf(B)],
  ]);
  const { trie, hash, open } = await written(groups);
  assert.deepEqual([[...hash.values.keys()], trie.values.size], [['14000001'], 3]);
  assert.deepEqual(textsIn(open().read()), textsIn(groups));
  assert.deepEqual(textsIn(await open().readInTurns(new Map())), textsIn(groups));
});

test('a change adds what is new before it deletes what is old, and reads nothing', async () => {
  const { trie, hash, entries } = await written(only(entriesOf(A, WIDE)));
  await entries.write(only(entriesOf(B, WIDE)), async () => void hash.calls.push('between'));
  await entries.readInTurns(new Map());
  assert.deepEqual([hash.calls, trie.calls], [['update 1', 'between', 'delete 1'], []]);
});

test('after a write that has failed, the maps are read again', async () => {
  const { entries } = await written(only(entriesOf(A)));
  await assert.rejects(entries.write(only(entriesOf(B)), () => Promise.reject(new Error('no memory'))));
  assert.deepEqual(textsIn(entries.read()), { 0: [A, B] });
});

test('the next process takes the expected entries as they are only if the maps have them, with their times', async () => {
  const { open } = await written(only(entriesOf(A, WIDE)));
  const same = only(entriesOf(A, WIDE));
  assert.equal(await open().readInTurns(same), same);
  for (const other of [only(entriesOf(A)), only(Entries.of([A, WIDE].map(prefixOf), 60))])
    assert.notEqual(await open().readInTurns(other), other);
});

test('a changed time or a missing entry is a difference, and a comparison that is interrupted has no result', async () => {
  const { hash, entries, open } = await written(only(entriesOf(A, WIDE)));
  assert.deepEqual([await entries.differs(), await open().differs()], [false, undefined]);
  hash.values.get('14000001')!.writeUInt32LE(60);
  assert.equal(await entries.differs(), true);
  hash.values.clear();
  assert.equal(await entries.differs(), true);
  const interrupted = entries.differs();
  entries.forget();
  assert.equal(await interrupted, undefined);
});

test('many entries are written and read in batches between which other work runs, and a few without a pause', async () => {
  const many = Entries.of(Array.from({ length: 2049 }, (_, at) => [0, 0, MAPPED, at, 128] as const));
  const { hash, entries, open } = await written(new Map());
  const turnsOf = async (work: () => Promise<unknown>): Promise<number> => (await countTurns(work)).turns;
  assert.equal(await turnsOf(() => entries.write(only(entriesOf(WIDE, '2001:db8::1')))), 0);
  assert.equal(await turnsOf(() => open().readInTurns(new Map())), 0);
  hash.calls.length = 0;
  assert.ok((await turnsOf(() => entries.write(only(many)))) >= 2);
  assert.deepEqual(hash.calls, ['update 2048', 'update 1']);
  assert.ok((await turnsOf(() => open().readInTurns(only(many)))) >= 2);
});
