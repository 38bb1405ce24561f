/** Networks are found by name, and outlast Docker's removal for other runtimes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type FakeHost, fakeHost, restarted } from './host.test-support.ts';
import { specOf } from './own-networks.test-support.ts';
import type { NetworkOptions } from './requests.ts';

const policy = { egress: 'none' };

async function add(host: FakeHost, id: string, name: string, options: Partial<NetworkOptions> = {}) {
  await host.network(id, options);
  return host.networks.setName(id, name);
}

/** Returns a host with the network `own`, which is called shop and which Docker does not have. */
async function withLasting(): Promise<FakeHost> {
  const host = fakeHost();
  await add(host, 'own', 'shop');
  host.networks.lasting.push(({ id }) => (id === 'own' ? specOf('shop') : undefined));
  await host.networks.takeOver('own', false);
  return host;
}

test('a name is closed, spanned or has rules if any network with it does, and is in the mesh only if all are', async () => {
  const host = fakeHost();
  const { networks } = host;
  const of = (name: string): unknown[] => [
    ...[networks.isClosed(name), networks.isSpanned(name), networks.isMesh(name)],
    networks.policyOf(name),
  ];
  const all = { isClosed: true, isSpanned: true, isMesh: true, policy } as const;
  await add(host, 'a', 'plain');
  await add(host, 'b', 'mixed');
  await add(host, 'c', 'mixed', all);
  await add(host, 'd', 'mesh', all);
  assert.deepEqual(['plain', 'unknown', 'mixed', 'mesh'].map(of), [
    [false, false, false, {}],
    [false, false, false, {}],
    [true, true, false, policy],
    [true, true, true, policy],
  ]);
  assert.deepEqual([networks.groupOf('mixed'), networks.groupOf('unknown')], [3, undefined]);
});

test('a new name returns the networks that have changed, and the same name changes none', async () => {
  const host = fakeHost();
  await add(host, 'a', 'shop', { isolation: 'none' });
  assert.equal(host.networks.groupOf('shop'), 1);
  assert.deepEqual(await add(host, 'b', 'shop'), ['b', 'a']);
  assert.deepEqual(await add(host, 'c', 'shop'), ['c']);
  assert.deepEqual(
    [await host.networks.setName('c', 'shop'), await host.networks.setName('x', 'shop')],
    [[], []],
  );
  assert.deepEqual((await restarted(host)).networks.list(), host.networks.list());
});

test('a network keeps its name and all keep their groups if a new name cannot be stored', async () => {
  const host = fakeHost();
  await add(host, 'a', 'shop');
  await add(host, 'b', 'blog');
  await host.network('c');
  const before = structuredClone(host.networks.list());
  host.records.failing = true;
  for (const id of ['b', 'c']) await assert.rejects(host.networks.setName(id, 'shop'), /disk full/);
  assert.deepEqual(host.networks.list(), before);
});

test('listeners learn of each change of the networks once', async () => {
  const host = fakeHost();
  const { networks } = host;
  let count = 0;
  networks.onChange.add(() => void count++);
  const changes = [
    () => host.network('n'),
    () => networks.setName('n', 'shop'),
    () => networks.extend('n', '10.210.1.0/24'),
    () => networks.takeOver('n', true),
    () => networks.remove('n'),
  ];
  for (const [at, change] of changes.entries()) {
    await change();
    await change();
    assert.equal(count, at + 1, String(change));
  }
  await networks.takeOver('n', true);
  assert.equal(count, changes.length);
});

test('a network that Docker removes stays if it is lasting or in use, also after a restart', async () => {
  const host = await withLasting();
  for (const id of ['used', 'unused']) {
    await host.network(id);
    await host.networks.takeOver(id, id === 'used');
  }
  for (const { networks } of [host, await restarted(host)])
    assert.deepEqual(
      networks.list().map(({ runtime, isLeft, spec }) => [runtime, isLeft, spec?.Name]),
      [
        ['weir', undefined, 'shop'],
        ['weir', true, undefined],
        [undefined, undefined, undefined],
      ],
    );
});

test("no container joins a network of Docker that has the name of another runtime's network", async () => {
  const host = await withLasting();
  assert.deepEqual([await add(host, 'second', 'shop'), await add(host, 'blog', 'blog')], [[], ['blog']]);
  host.runtime.addEndpoint('e', 'shop', 'web');
  await assert.rejects(host.run('e', 'second', '10.210.0.2', '/ns/web'), { code: 'NETWORK_EXISTS' });
  assert.equal(host.datapath.owners.size, 0);
  assert.deepEqual([host.networks.nameConflicts().length, host.networks.nameConflicts('blog')], [1, []]);
});

test('a conflict of names ends when one of the networks is removed or gets another name', async () => {
  for (const end of [
    ({ networks }: FakeHost) => networks.remove('own'),
    ({ networks }: FakeHost) => networks.remove('second'),
    ({ networks }: FakeHost) => networks.setName('second', 'blog'),
  ]) {
    const host = await withLasting();
    await add(host, 'second', 'shop');
    await end(host);
    assert.deepEqual(host.networks.nameConflicts(), [], String(end));
  }
});

test('a network that Docker has left shares its name only with a successor with equal isolation and rules', async () => {
  const host = fakeHost();
  await add(host, 'old', 'shop', { policy });
  await host.networks.takeOver('old', true);
  assert.deepEqual(await add(host, 'open', 'shop'), []);
  assert.deepEqual(await add(host, 'common', 'shop', { policy, isolation: 'none' }), []);
  assert.deepEqual(await add(host, 'equal', 'shop', { policy }), ['equal']);
});
