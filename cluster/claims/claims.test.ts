import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { Claims } from './claims.ts';
import { evict, watchEviction } from '../nodes/eviction.ts';
import { IdentityBlocks } from './identity-blocks.ts';
import { Slices } from './slices.ts';

/** A host with its own store. `start` is a start of its agent. */
async function host(shared: Store, id: string) {
  const local = await temporaryStore();
  const start = async (store = shared): Promise<Claims> => {
    const claims = new Claims({ local, shared: store, id, name: `host-${id}`, log: silentLog });
    await claims.load();
    return claims;
  };
  return { local, start };
}

/** A shared store that is not reachable. */
function away(shared: Store, isAway: () => boolean): Store {
  const refuse = async (): Promise<never> => Promise.reject(new Error('not reachable'));
  return new Proxy(shared, {
    get: (target, name: keyof Store) =>
      isAway() ? refuse : (target[name] as (...all: unknown[]) => unknown).bind(target),
  });
}

/** A store whose writes succeed, but whose responses are lost. */
function losingResponses(store: Store, isInterrupted: () => boolean): Store {
  return new Proxy(store, {
    get(target, name: keyof Store) {
      const method = target[name] as (...all: unknown[]) => Promise<unknown>;
      if (!isInterrupted() || (name !== 'create' && name !== 'delete')) return method;
      return async (...all: unknown[]) => {
        await method(...all);
        throw new Error('connection lost');
      };
    },
  });
}

test('hosts allocate identities from different blocks, also after a restart', async () => {
  const shared = await temporaryStore();
  const [one, two] = [await host(shared, 'a'), await host(shared, 'b')];
  const [first, second] = [new IdentityBlocks(await one.start()), new IdentityBlocks(await two.start())];
  assert.deepEqual(first.list(), []);
  assert.deepEqual(await Promise.all([first.extend(), second.extend(), first.extend()]), [true, true, true]);
  const all = [...first.list(), ...second.list()].map((block) => block.first);
  assert.equal(new Set(all).size, 3);
  assert.deepEqual(first.list()[0]!.last - first.list()[0]!.first, 255);
  assert.deepEqual(new IdentityBlocks(await one.start()).list(), first.list());
});

test('hundreds of hosts get their own identity numbers with few attempts, also if all start together', async () => {
  const HOSTS = 400;
  const taken = new Set<string>();
  let attempts = 0;
  const shared = {
    list: async () => [],
    create: async (key: string) => {
      attempts++;
      return !taken.has(key) && taken.add(key).size > 0;
    },
  } as Partial<Store> as Store;
  const local = { put: async () => 0 } as Partial<Store> as Store;
  const blocks = Array.from({ length: HOSTS }, (_, index) => {
    return new IdentityBlocks(
      new Claims({ local, shared, id: `${index}`, name: `${index}`, log: silentLog }),
    );
  });
  const claimed = await Promise.all(blocks.map((each) => each.extend()));
  assert.ok(claimed.every(Boolean));
  assert.equal(new Set(blocks.map((each) => each.list()[0]?.first)).size, HOSTS);
  assert.ok(attempts < 20 * HOSTS, `${attempts} attempts`);
});

test('a subnet is divided into slices, each of one host', async () => {
  const shared = await temporaryStore();
  const [one, two] = [await host(shared, 'a'), await host(shared, 'b')];
  const [first, second] = [new Slices(await one.start()), new Slices(await two.start())];
  assert.equal(await first.extend('10.210.5.0/24'), true);
  await second.extendTo('10.210.5.0/24', '10.210.5.77');
  const texts = (slices: Slices): string[] => slices.of('10.210.5.0/24').map(({ text }) => text);
  assert.deepEqual([texts(first), texts(second)], [['10.210.5.0/27'], ['10.210.5.64/27']]);
  await second.extendTo('10.210.5.0/24', '10.210.5.78');
  assert.equal(texts(second).length, 1);
  await assert.rejects(first.extendTo('10.210.5.0/24', '10.210.5.79'), {
    code: 'ADDRESS_ELSEWHERE',
    message: 'addresses of 10.210.5.64/27 belong to host-b',
    hint: 'use one of 10.210.5.0/27',
  });
  for (let slice = 2; slice < 8; slice++) assert.equal(await first.extend('10.210.5.0/24'), true);
  assert.equal(await second.extend('10.210.5.0/24'), false);
  assert.deepEqual(await second.otherOwners('10.210.5.0/24'), ['host-a']);
  await first.release('10.210.5.0/24');
  assert.equal(await second.extend('10.210.5.0/24'), true);
});

test('a subnet smaller than a slice belongs to one host, and IPv6 subnets never run out', async () => {
  const slices = new Slices(await (await host(await temporaryStore(), 'a')).start());
  assert.equal(await slices.extend('10.210.5.0/29'), true);
  assert.equal(await slices.extend('10.210.5.0/29'), false);
  assert.equal(await slices.extend('fd00:1::/64'), true);
  assert.equal(await slices.extend('fd00:1::/64'), true);
  assert.deepEqual(
    slices.of('fd00:1::/64').map(({ text }) => text),
    ['fd00:1::/80', 'fd00:1:0:0:1::/80'],
  );
});

test('claims parts again that the shared store has lost, unless another host has claimed them', async () => {
  const [shared, restored] = [await temporaryStore(), await temporaryStore()];
  const one = await host(shared, 'a');
  const before = await one.start();
  for (const part of ['1', '2']) assert.equal(await before.claim('range', [part]), part);
  assert.equal(await before.confirm(), true);
  const two = await (await host(restored, 'b')).start();
  assert.equal(await two.claim('range', ['2']), '2');
  const after = await one.start(restored);
  assert.equal(await after.confirm(), false);
  assert.deepEqual([after.of('range'), two.of('range')], [['1'], ['2']]);
  assert.equal(await after.confirm(), true);
  assert.equal(await two.claim('range', ['1', '3']), '3');
});

test('a host keeps parts that it could not release, and parts that it claims during a check', async () => {
  const shared = await temporaryStore();
  let isAway = false;
  const claims = await (await host(shared, 'a')).start(away(shared, () => isAway));
  for (const part of ['1', '2']) await claims.claim('range', [part]);
  isAway = true;
  await assert.rejects(claims.release('range'));
  assert.deepEqual(claims.of('range'), ['1', '2']);
  isAway = false;
  const [isComplete] = await Promise.all([claims.confirm(), claims.claim('range', ['3'])]);
  assert.deepEqual([isComplete, claims.of('range')], [true, ['1', '2', '3']]);
  await claims.release('range');
  assert.deepEqual([claims.of('range'), await shared.list('claims/')], [[], []]);
});

test('an evicted host loses its claims, and cannot take those of others when it leaves', async () => {
  const shared = await temporaryStore();
  const [lost, other] = [await (await host(shared, 'a')).start(), await (await host(shared, 'b')).start()];
  await lost.claim('range', ['1']);
  await shared.put('containers/host-a/10.210.0.2', { name: 'web' });
  await shared.put('containers/host-b/10.210.0.3', { name: 'db' });
  let evictions = 0;
  const watch = watchEviction(shared, 'host-a', () => evictions++);
  assert.equal(await evict(shared, 'host-c'), false);
  assert.equal(await evict(shared, 'host-a'), true);
  watch.close();
  assert.equal(evictions, 1);
  assert.deepEqual(
    (await shared.list('containers/')).map(({ key }) => key),
    ['containers/host-b/10.210.0.3'],
  );
  assert.equal(await other.claim('range', ['1']), '1');
  await lost.releaseAll();
  assert.equal(await other.confirm(), true);
});

test('a running host keeps its claims when its former name is evicted', async () => {
  const shared = await temporaryStore();
  const claims = await (await host(shared, 'a')).start();
  await claims.claim('range', ['1']);
  await shared.put('nodes/renamed', { id: 'a', address: '192.0.2.1', subnets: [] });
  assert.equal(await evict(shared, 'host-a'), true);
  assert.equal(await claims.ownerOf('range', '1'), 'renamed');
});

test('no part ever belongs to two hosts, even with crashes and an unreliable store', async () => {
  const HOSTS = ['a', 'b', 'c'];
  const step = fc.record({
    host: fc.nat(HOSTS.length - 1),
    what: fc.constantFrom('claim', 'claim', 'claim', 'restart', 'release'),
    isAway: fc.boolean(),
    isInterrupted: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), async (steps) => {
      const shared = await temporaryStore();
      const hosts = await Promise.all(HOSTS.map((id) => host(shared, id)));
      let [isAway, isInterrupted] = [false, false];
      const lossy = losingResponses(
        away(shared, () => isAway),
        () => isInterrupted,
      );
      const running = await Promise.all(hosts.map(({ start }) => start(lossy)));
      for (const { host: at, what, ...faults } of steps) {
        ({ isAway, isInterrupted } = faults);
        if (what === 'restart') running[at] = await hosts[at]!.start(lossy);
        else if (what === 'claim')
          await running[at]!.claim('range', ['1', '2', '3', '4']).catch(() => undefined);
        else await running[at]!.release('range').catch(() => undefined);
        const parts = running.flatMap((claims) => claims.of('range'));
        assert.equal(new Set(parts).size, parts.length, 'a part has two owners');
      }
    }),
    { numRuns: 40 },
  );
});

test('a host claims one slice in advance, but none of a subnet with few of them', async () => {
  const claims = await (await host(await temporaryStore(), 'a')).start();
  for (const subnet of ['10.1.0.0/24', '10.1.0.0/24', '10.2.0.0/25'])
    await new Slices(claims).reserve(subnet, { hosts: 3, isCreator: false });
  assert.deepEqual([claims.of('10.1.0.0/24'), claims.of('10.2.0.0/25')], [['10.1.0.224/27'], []]);
});

test('a host claims the next slice before its own are full, up to its share of the subnet', async () => {
  const slices = new Slices(await (await host(await temporaryStore(), 'a')).start());
  const counts: number[] = [];
  for (const used of [0, 16, 17, 48, 60]) {
    await slices.reserve('10.1.0.0/24', { hosts: 3, used });
    counts.push(slices.of('10.1.0.0/24').length);
  }
  assert.deepEqual(counts, [1, 1, 2, 2, 2]);
});

test('a host claims the next block of identities before its own are full', async () => {
  const blocks = new IdentityBlocks(await (await host(await temporaryStore(), 'a')).start());
  const counts: number[] = [];
  for (const used of [0, 128, 129, 384, 385]) {
    await blocks.reserve(used);
    counts.push(blocks.list().length);
  }
  assert.deepEqual(counts, [1, 1, 2, 2, 3]);
});

test('containers that start together claim one slice', async () => {
  const slices = new Slices(await (await host(await temporaryStore(), 'a')).start());
  await Promise.all([1, 2, 3].map(() => slices.extend('10.1.0.0/24')));
  assert.equal(slices.of('10.1.0.0/24').length, 1);
});

test('a host that leaves keeps only the parts that it uses', async () => {
  const shared = await temporaryStore();
  const claims = await (await host(shared, 'a')).start();
  for (const part of ['1', '2']) await claims.claim('range', [part]);
  await claims.releaseAll((part) => part !== '2');
  assert.deepEqual(
    [await claims.ownerOf('range', '1'), await claims.ownerOf('range', '2')],
    [undefined, 'host-a'],
  );
});

test('a host that leaves claims nothing in advance', async () => {
  const shared = await temporaryStore();
  const claims = await (await host(shared, 'a')).start();
  const [blocks, slices] = [new IdentityBlocks(claims), new Slices(claims)];
  await Promise.all([slices.reserve('10.1.0.0/24', { hosts: 1 }), claims.releaseAll()]);
  await blocks.reserve(0);
  assert.deepEqual(await shared.list('claims/'), []);
  claims.resume();
  await blocks.reserve(0);
  assert.equal(blocks.list().length, 1);
});

test('a host releases unused slices beyond its share of a subnet, and keeps at least one', async () => {
  const shared = await temporaryStore();
  const [one, two] = [await host(shared, 'a'), await host(shared, 'b')];
  const [first, second] = [new Slices(await one.start()), new Slices(await two.start())];
  const subnet = '10.1.0.0/25';
  while (await first.extend(subnet));
  const trim = async (hosts: number, ...used: string[]): Promise<string[]> => {
    await first.trim(
      subnet,
      { hosts },
      async () =>
        ({ address }) =>
          !used.includes(address),
    );
    return new Slices(await one.start()).of(subnet).map(({ address }) => address);
  };
  assert.equal((await trim(1)).length, 4);
  assert.deepEqual(await trim(2, '10.1.0.96'), ['10.1.0.0', '10.1.0.96']);
  assert.equal(await second.extend(subnet), true);
  assert.deepEqual(await trim(9), ['10.1.0.0']);
});

test('slices of fixed addresses outside of the range do not replace the one inside', async () => {
  const slices = new Slices(await (await host(await temporaryStore(), 'a')).start());
  const [subnet, range] = ['10.1.0.0/24', '10.1.0.128/25'];
  for (const address of ['10.1.0.53', '10.1.0.80']) await slices.extendTo(subnet, address);
  await slices.reserve(subnet, { hosts: 2, used: 2, range });
  await slices.trim(subnet, { hosts: 2, range }, async () => () => true);
  assert.deepEqual(
    slices.of(subnet).map(({ address }) => address),
    ['10.1.0.32', '10.1.0.64', '10.1.0.224'],
  );
});
