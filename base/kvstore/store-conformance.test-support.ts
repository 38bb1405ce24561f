/** Tests of the `Store` contract, for every implementation. */
import { test } from 'node:test';
import assert from 'node:assert/strict';
import { sized } from '../core/long.test-support.ts';
import * as fc from '../core/random.test-support.ts';
import { eventually } from '../core/wait.test-support.ts';
import type { Store, WatchEvent } from './store.ts';

/** A store of the implementation under test. It starts empty. */
export interface StoreUnderTest {
  store: Store;
  /** Closes the store and opens it again, as after a restart of the host. */
  restart(): Promise<Store>;
  dispose(): Promise<void>;
}

type Case = (store: Store, subject: StoreUnderTest) => Promise<void>;

/** Defines the tests. `implementation` is the prefix of their names. */
export function storeConformance(implementation: string, open: () => Promise<StoreUnderTest>): void {
  const define = (name: string, run: Case): void => {
    test(`${implementation}: ${name}`, async () => {
      const subject = await open();
      try {
        await run(subject.store, subject);
      } finally {
        await subject.dispose();
      }
    });
  };
  for (const [name, run] of Object.entries({
    ...reading,
    ...conditions,
    ...batches,
    ...watching,
    ...leases,
    ...sizes,
    ...random,
  }))
    define(name, run);
}

const reading: Record<string, Case> = {
  'get returns a copy of the value': async (store) => {
    const value = { list: [1, 'two', null], text: 'ü\n"' };
    const revision = await store.put('a/b', value);
    value.list.push(4);
    const entry = await store.get('a/b');
    assert.ok(entry);
    assert.deepEqual(entry, { key: 'a/b', value: { list: [1, 'two', null], text: 'ü\n"' }, revision });
    Object.assign(entry.value as object, { text: 'changed' });
    assert.equal(((await store.get('a/b'))!.value as { text: string }).text, 'ü\n"');
  },
  'names of JavaScript object properties are valid keys': async (store) => {
    for (const key of ['__proto__', 'constructor', 'toString']) assert.equal(await store.get(key), undefined);
    await store.put('__proto__', { x: 1 });
    assert.deepEqual((await store.get('__proto__'))?.value, { x: 1 });
  },
  'list returns the keys with the prefix, sorted': async (store) => {
    for (const key of ['p/b', 'q/a', 'p/a', 'p', 'p/a/c']) await store.put(key, key);
    assert.deepEqual(
      (await store.list('p/')).map(({ key }) => key),
      ['p/a', 'p/a/c', 'p/b'],
    );
    assert.equal((await store.list('')).length, 5);
  },
  'delete returns whether the key existed': async (store) => {
    await store.put('a', 1);
    assert.equal(await store.delete('a'), true);
    assert.equal(await store.delete('a'), false);
    assert.equal(await store.get('a'), undefined);
  },
  'each write has a higher revision than all earlier ones, of any key': async (store) => {
    const revisions = [await store.put('a', 1), await store.put('b', 1), await store.put('a', 1)];
    await store.delete('a');
    await store.create('a', 1);
    revisions.push(await store.revisionOf('a'), await store.apply([{ put: 'b', value: 2 }]));
    assert.ok(revisions.every((revision, at) => revision > (revisions[at - 1] ?? 0)));
    assert.deepEqual(
      (await store.list('')).map(({ revision }) => revision),
      revisions.slice(-2),
    );
    assert.equal(await store.revisionOf('missing'), 0);
  },
  'calls reject after close': async (store, subject) => {
    await subject.restart();
    await assert.rejects(store.get('a'));
    await assert.rejects(store.put('a', 1));
  },
  'entries and revisions survive a restart': async (store, subject) => {
    await store.put('a', 1);
    const revision = await store.put('b', [2]);
    await store.delete('a');
    const again = await subject.restart();
    assert.deepEqual(await again.list(''), [{ key: 'b', value: [2], revision }]);
    assert.ok((await again.put('c', 3)) > revision);
  },
};

const conditions: Record<string, Case> = {
  'only one of many concurrent creates of a key succeeds': async (store) => {
    const won = await Promise.all(Array.from({ length: 20 }, (_, n) => store.create('key', n)));
    assert.equal(won.filter(Boolean).length, 1);
    assert.equal((await store.get('key'))?.value, won.indexOf(true));
  },
  'compareAndSwap fails unless the revision is the latest': async (store) => {
    assert.equal(await store.compareAndSwap('a', 'x', 7), false);
    assert.equal(await store.compareAndSwap('a', 'x', 0), true);
    const { revision } = (await store.get('a'))!;
    assert.equal(await store.compareAndSwap('a', 'y', revision), true);
    assert.equal(await store.compareAndSwap('a', 'z', revision), false);
    assert.equal((await store.get('a'))?.value, 'y');
  },
  'compareAndSwap fails if the key was deleted and created again with the same value': async (store) => {
    const revision = await store.put('a', 'x');
    await store.delete('a');
    assert.equal(await store.compareAndSwap('a', 'y', revision), false);
    await store.create('a', 'x');
    assert.equal(await store.compareAndSwap('a', 'y', revision), false);
  },
  'concurrent increments with compareAndSwap are not lost': async (store) => {
    await store.put('n', 0);
    const add = async (): Promise<void> => {
      for (;;) {
        const { value, revision } = (await store.get('n'))!;
        if (await store.compareAndSwap('n', Number(value) + 1, revision)) return;
      }
    };
    const length = sized(8, 25);
    await Promise.all(Array.from({ length }, add));
    assert.equal((await store.get('n'))?.value, length);
  },
};

const batches: Record<string, Case> = {
  'apply writes all operations with one revision': async (store) => {
    await store.put('old', 1);
    const revision = await store.apply([
      { put: 'a', value: 1 },
      { put: 'b', value: 2 },
      { delete: 'old' },
      { delete: 'never' },
    ]);
    const entries = await store.list('');
    assert.deepEqual(
      entries.map(({ key }) => key),
      ['a', 'b'],
    );
    assert.deepEqual([entries[0]!.revision, entries[1]!.revision], [revision, revision]);
  },
  'an invalid operation rejects the whole batch': async (store) => {
    await assert.rejects(
      store.apply([
        { put: 'a', value: 1 },
        { put: 'b', value: undefined },
      ]),
    );
    await assert.rejects(store.apply([{ put: 'a', value: 1 }, { delete: 'a' }]));
    await assert.rejects(store.put('', 1));
    assert.deepEqual(await store.list(''), []);
  },
  'concurrent writes keep their order': async (store) => {
    await Promise.all([store.put('a', 1), store.put('a', 2), store.delete('a'), store.put('a', 3)]);
    assert.equal((await store.get('a'))?.value, 3);
  },
};

/** Waits until `isDone`, because events arrive asynchronously. */
function waitForEvents(events: WatchEvent[], isDone: () => boolean): Promise<void> {
  return eventually(() => assert.ok(isDone(), `only received ${JSON.stringify(events)}`));
}

const textOf = (event: WatchEvent): string => {
  if (event.type === 'put') return `put ${event.entry.key}`;
  return event.type === 'delete'
    ? `delete ${event.key}`
    : `resync ${event.entries.map(({ key }) => key).join()}`;
};

const watching: Record<string, Case> = {
  'a watch starts with a resync, then delivers changes under its prefix in order': async (store) => {
    const events: WatchEvent[] = [];
    await store.put('p/a', 1);
    const watch = store.watch('p/', (event) => events.push(event));
    await waitForEvents(events, () => events.length === 1);
    await store.put('q/a', 1);
    await store.apply([{ put: 'p/b', value: 2 }, { delete: 'p/a' }]);
    await waitForEvents(events, () => events.length === 3);
    watch.close();
    await store.put('p/c', 1);
    assert.deepEqual(events.map(textOf), ['resync p/a', 'put p/b', 'delete p/a']);
  },
  'a watch resumes from a revision': async (store) => {
    const events: WatchEvent[] = [];
    const revision = await store.put('p/a', 1);
    await store.put('p/b', 1);
    await store.delete('p/a');
    const watch = store.watch('p/', (event) => events.push(event), revision);
    await waitForEvents(events, () => events.length === 2);
    watch.close();
    assert.deepEqual(events.map(textOf), ['put p/b', 'delete p/a']);
  },
  'events have the revisions of their writes, and a resync that of the store': async (store) => {
    const events: WatchEvent[] = [];
    const listed = await store.put('other', 1);
    const watch = store.watch('p/', (event) => events.push(event));
    await waitForEvents(events, () => events.length === 1);
    const written = [await store.put('p/a', 1), await store.apply([{ delete: 'p/a' }])];
    await waitForEvents(events, () => events.length === 3);
    watch.close();
    const [first = 0, ...others] = events.map(
      (event) => (event.type === 'put' ? event.entry : event).revision,
    );
    assert.ok(first >= listed && first < written[0]!);
    assert.deepEqual(others, written);
  },
  'a watcher that throws does not affect other watchers': async (store) => {
    const events: WatchEvent[] = [];
    const bad = store.watch('', () => {
      throw new Error('watcher');
    });
    const good = store.watch('', (event) => events.push(event));
    await store.put('a', 1);
    await waitForEvents(events, () =>
      events.some((event) => event.type === 'put' || (event.type === 'resync' && event.entries.length === 1)),
    );
    bad.close();
    good.close();
  },
};

const leases: Record<string, Case> = {
  'each lease has an id of its own, also after a restart': async (store, subject) => {
    const ids = [(await store.lease(10)).id, (await store.lease(10)).id];
    ids.push((await (await subject.restart()).lease(10)).id);
    assert.equal(new Set(ids).size, 3);
  },
  'any write without a lease takes a key out of its lease': async (store) => {
    const lease = await store.lease(60);
    await store.compareAndSwap('swapped', 2, await store.put('swapped', 1, { lease }));
    await store.put('applied', 1, { lease });
    await store.apply([{ put: 'applied', value: 2 }]);
    await lease.revoke();
    assert.equal((await store.list('')).length, 2);
  },
  'a watch reports the deletion of the keys of a revoked lease': async (store) => {
    const events: WatchEvent[] = [];
    const lease = await store.lease(60);
    const watch = store.watch('', (event) => events.push(event), await store.put('a', 1, { lease }));
    await lease.revoke();
    await waitForEvents(events, () => events.length === 1);
    watch.close();
    assert.deepEqual(events.map(textOf), ['delete a']);
  },
  'revoke deletes the keys of the lease, and no others': async (store) => {
    const [one, two] = [await store.lease(60), await store.lease(60)];
    await store.put('one', 1, { lease: one });
    await store.put('two', 2, { lease: two });
    await store.put('kept', 1, { lease: one });
    await store.put('kept', 3);
    await one.revoke();
    assert.deepEqual(
      (await store.list('')).map(({ key }) => key),
      ['kept', 'two'],
    );
    await assert.rejects(store.put('late', 1, { lease: one }));
  },
};

/** Five of them exceed gRPC's default limit for a message. */
const LARGE = 'x'.repeat(1_100_000);

const sizes: Record<string, Case> = {
  'a list and a watch deliver several large values': async (store) => {
    const keys = ['a', 'b', 'c', 'd', 'e'];
    const start = await store.put('first', 1);
    for (const key of keys) await store.put(`p/${key}`, LARGE);
    const received: string[] = [];
    const watch = store.watch('p/', (event) => received.push(textOf(event)), start);
    await eventually(() => assert.equal(received.at(-1), 'put p/e'));
    watch.close();
    assert.equal(received.length, keys.length);
    assert.equal((await store.list('p/')).filter(({ value }) => value === LARGE).length, keys.length);
  },
  'apply takes 128 operations': async (store) => {
    await store.apply(Array.from({ length: 128 }, (_, n) => ({ put: `key${n}`, value: n })));
    assert.equal((await store.list('key')).length, 128);
  },
};

type Step = { act: 'put' | 'create' | 'delete' | 'swap'; key: string; value: number } | { act: 'restart' };

const random: Record<string, Case> = {
  'any sequence of operations has the same result as on a Map': async (_store, subject) => {
    const key = fc.constantFrom('a', 'b', 'c/d', 'c/e');
    const step: fc.Arbitrary<Step> = fc.oneof(
      {
        weight: 9,
        arbitrary: fc.record({
          act: fc.constantFrom('put', 'create', 'delete', 'swap'),
          key,
          value: fc.nat(99),
        }),
      },
      { weight: 1, arbitrary: fc.record({ act: fc.constant('restart' as const) }) },
    );
    let store = subject.store;
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 30, size: 'max' }), async (steps) => {
        await store.apply((await store.list('')).map((entry) => ({ delete: entry.key })));
        const model = new Map<string, number>();
        for (const at of steps) {
          if (at.act === 'restart') store = await subject.restart();
          else await actBoth(store, model, at);
        }
        const entries = await store.list('');
        assert.deepEqual(
          entries.map((entry) => [entry.key, entry.value]),
          [...model].toSorted(([a], [b]) => (a < b ? -1 : 1)),
        );
      }),
      { numRuns: sized(4, 40) },
    );
  },
};

async function actBoth(
  store: Store,
  model: Map<string, number>,
  step: Exclude<Step, { act: 'restart' }>,
): Promise<void> {
  const { act, key, value } = step;
  const before = await store.get(key);
  assert.equal(before?.value, model.get(key));
  if (act === 'delete') {
    assert.equal(await store.delete(key), model.delete(key));
    return;
  }
  if (act === 'create') {
    assert.equal(await store.create(key, value), !model.has(key));
    if (model.has(key)) return;
  }
  if (act === 'put') await store.put(key, value);
  if (act === 'swap') assert.equal(await store.compareAndSwap(key, value, before?.revision ?? 0), true);
  model.set(key, value);
}
