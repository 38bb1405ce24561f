import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { silentLog } from '../core/index.ts';
import type { WatchEvent } from './store.ts';
import { type ChangeEvent, Watchers } from './watchers.ts';

const RESYNC: WatchEvent = { type: 'resync', entries: [], revision: 0 };
const deletion = (revision: number): ChangeEvent => ({ type: 'delete', key: 'a', revision });

test('a closed watch gets no further event, whenever it is closed', async () => {
  for (const wanted of [0, 1, 2, 3]) {
    const watchers = new Watchers(0, silentLog);
    watchers.publish([deletion(1), deletion(2)]);
    let count = 0;
    const onEvent = (): void => {
      if (++count === wanted) watch.close();
    };
    const watch = watchers.add({ prefix: '', onEvent }, 0, () => RESYNC);
    if (wanted === 0) watch.close();
    await nextTurn();
    watchers.publish([deletion(3), deletion(4)]);
    assert.equal(count, wanted);
  }
});

test('a watch resumes after any of the last 4096 changes, and gets a resync for one before the store was opened', async () => {
  const watchers = new Watchers(10, silentLog);
  const eventsAfter = async (revision: number): Promise<WatchEvent[]> => {
    const events: WatchEvent[] = [];
    const watch = watchers.add(
      { prefix: '', onEvent: (event) => events.push(event) },
      revision,
      () => RESYNC,
    );
    await nextTurn();
    watch.close();
    return events;
  };
  assert.deepEqual([await eventsAfter(9), await eventsAfter(10)], [[RESYNC], []]);
  watchers.publish(Array.from({ length: 9000 }, (_, at) => deletion(11 + at)));
  assert.equal((await eventsAfter(9010 - 4096)).length, 4096);
  assert.deepEqual(await eventsAfter(9010 - 4097), [RESYNC]);
});
