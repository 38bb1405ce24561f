/** Answers and collections are frequent, so they leave out the costly steps that they do not need. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import { ERRNO, MapFullError } from '../../../base/kernel/index.ts';
import { LearnedNames } from './learned-names.ts';
import { NameRoom } from './name-room.ts';

const ADDRESS = '198.51.100.1';
const addresses = (length: number): string[] =>
  Array.from({ length }, (_, at) => `198.18.${at >> 8}.${at & 0xff}`);

/** `steps` returns the calls to the datapath since its last call. */
function rig() {
  const folder = temporaryFolder();
  const [path, calls, state] = [join(folder, 'names'), [] as string[], { now: 0, isFull: false }];
  const add = (): void => {
    calls.push('add');
    if (state.isFull) throw new MapFullError('weir_named', 100, ERRNO.ENOSPC);
  };
  const names = new LearnedNames({
    ...{ path, log: silentLog, now: () => state.now, isInRules: () => true },
    named: {
      add,
      remove: (removed) => void calls.push(...removed.map(({ container }) => `remove ${container}`)),
    },
    connected: async () => (calls.push('connections'), new Set<string>()),
    running: () => new Set(['bot']),
  });
  return { names, state, steps: () => calls.splice(0), inode: () => statSync(path).ino };
}

test('a repeated answer, and a collection that finds nothing, touch neither the datapath nor the file', async () => {
  const { names, steps, inode } = rig();
  names.add('api.example', [ADDRESS], 60, 'bot');
  names.save();
  const before = inode();
  names.add('api.example', [ADDRESS], 60, 'bot');
  await names.collect();
  assert.deepEqual([steps(), inode()], [['add'], before]);
});

test('an expired address is removed only for the container that has ended', async () => {
  const { names, state, steps } = rig();
  for (const container of ['job', 'bot']) names.add('api.example', [ADDRESS], 60, container);
  steps();
  state.now = 3_600_000;
  await names.collect();
  assert.deepEqual([steps(), names.all().length], [['connections', 'remove job'], 1]);
});

test('a full map in which nothing can be evicted is not tried again', () => {
  const { names, state, steps } = rig();
  state.isFull = true;
  assert.deepEqual([names.add('api.example', [ADDRESS], 60, 'bot'), steps()], [[ADDRESS], ['add']]);
});

test('a crowded host reads its connections at each collection, and for answers every five seconds', async () => {
  const { names, state, steps } = rig();
  names.add('bucket.example', addresses(8192), 60, 'bot');
  assert.deepEqual(steps(), ['add', 'connections']);
  const stepsAt = (now: number): string[] => {
    state.now = now;
    names.add('api.example', [ADDRESS], 60, 'bot');
    return steps();
  };
  assert.deepEqual([stepsAt(5_000), stepsAt(5_001)], [[], ['connections']]);
  await names.collect();
  assert.deepEqual(steps(), ['connections']);
});

test('a search that finds a whole batch to evict may be repeated at once', () => {
  const room = new NameRoom({
    connected: async () => new Set(),
    isInRules: () => true,
    now: () => 1,
    graceMs: 0,
  });
  const entries = addresses(600).map((address) => ({
    name: 'a.example',
    address,
    container: 'bot',
    expires: 0,
  }));
  assert.deepEqual([room.choose(entries, 1).length, room.choose(entries, 550).length], [512, 550]);
});
