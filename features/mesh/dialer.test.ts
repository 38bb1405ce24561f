import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { monotonicClock, yieldToEventLoop } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Link } from '../../cluster/index.ts';
import { chooseDialers, Dialer } from './dialer.ts';
import type { DialFailure } from './link.ts';
import { HOST_RECORD } from './peer.test-support.ts';

/** Returns a dialer for hosts whose addresses are their names. `run` returns what it dials a second later. */
function dialerFor(context: TestContext, names: string[]) {
  const world = {
    now: 0,
    hosts: new Map(names.map((address) => [address, { ...HOST_RECORD, address }])),
    ownHosts: ['here'],
    given: ['given'],
    linked: new Set<string>(),
    answer: 'blocked' as Link | DialFailure | Promise<DialFailure>,
    added: [] as Link[],
  };
  const dialled: string[] = [];
  context.mock.method(monotonicClock, 'now', () => world.now);
  const dialer = new Dialer({
    node: 'here',
    ownHosts: () => world.ownHosts,
    isOwnAddress: (address) => address === 'own',
    addresses: () => world.given,
    hosts: world.hosts,
    feed: {
      get hasLinks() {
        return world.linked.size > 0;
      },
      linked: () => world.linked,
      add: (link) => void world.added.push(link),
    },
    dial: async (address) => {
      dialled.push(address);
      return world.answer;
    },
  });
  const run = async (afterMs = 1_000): Promise<string[]> => {
    world.now += afterMs;
    dialer.run();
    await yieldToEventLoop();
    return dialled.splice(0).toSorted();
  };
  return { world, dialer, run };
}

test('without a link, known and given addresses are dialled, but none of this cluster', async (context) => {
  const { world, dialer, run } = dialerFor(context, ['a', 'own']);
  assert.deepEqual(await run(), ['a', 'given']);
  assert.deepEqual(Object.fromEntries(dialer.failures()), { a: 'blocked', given: 'blocked' });
  assert.deepEqual([dialer.hasSucceeded, world.added], [false, []]);
  world.given = ['moved'];
  world.answer = sketchOf<Link>({});
  assert.deepEqual(await run(), ['a', 'moved']);
  assert.deepEqual([dialer.hasSucceeded, world.added.length, dialer.failures().size], [true, 2, 0]);
});

test('with a link, only hosts without one are dialled, and the failures of the others are forgotten', async (context) => {
  const { world, dialer, run } = dialerFor(context, ['a', 'b']);
  await run();
  world.linked = new Set(['a']);
  assert.deepEqual(await run(), ['b']);
  assert.deepEqual([...dialer.failures().keys()], ['b']);
  world.hosts.set('c', { ...HOST_RECORD, address: 'c' });
  dialer.noteHosts();
  assert.deepEqual(await run(), ['b', 'c']);
});

test('an address is not dialled again while an attempt runs', async (context) => {
  const { world, dialer, run } = dialerFor(context, []);
  world.answer = new Promise(() => {});
  assert.deepEqual([await run(), await run(), dialer.failures().size], [['given'], [], 0]);
});

test('a host that has failed for 30 seconds is dialled only every five', async (context) => {
  const { world, run } = dialerFor(context, ['a', 'b']);
  world.linked = new Set(['a']);
  assert.deepEqual([await run(), await run(29_000), await run()], [['b'], ['b'], ['b']]);
  assert.deepEqual([await run(), await run(3_000), await run()], [[], [], ['b']]);
});

test('a host dials only its share of the other cluster, and takes over that of a host that has gone', async (context) => {
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
  const { world, run } = dialerFor(context, names);
  world.linked = new Set(['other']);
  world.ownHosts = ['here', 'two', 'three', 'four'];
  const share = names.filter((name) => chooseDialers(name, world.ownHosts).includes('here'));
  assert.ok(share.length > 0 && share.length < names.length);
  assert.deepEqual(await run(), share);
  world.ownHosts = ['here', 'two'];
  assert.deepEqual(await run(), names);
});

test('the failure of a given address stays in the status until a host of that cluster is known', async (context) => {
  const { world, dialer, run } = dialerFor(context, []);
  await run();
  world.linked = new Set(['unknown']);
  assert.deepEqual([await run(), [...dialer.failures().keys()]], [[], ['given']]);
});

test('a new link with one host does not end the slow retries of another', async (context) => {
  const { world, run } = dialerFor(context, ['a', 'b', 'c']);
  world.linked = new Set(['a']);
  await run();
  await run(31_000);
  world.linked = new Set(['a', 'c']);
  assert.deepEqual(await run(), []);
});
