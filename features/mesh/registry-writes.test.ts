/** A command of the mesh ends only when this host's settings show its change. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { MESH_KEYS, type MeshPeer, type MeshSettings } from '../../cluster/index.ts';
import { US } from './peer.test-support.ts';
import { Registry } from './registry.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };
const NOTHING = { self: undefined, revision: 0, peers: [] };
const withPeer = (peer: MeshPeer) => ({ peers: new Map([['us', peer]]) });

for (const [what, change, outdated, current] of [
  ['name', (registry) => registry.setSelf(EU, NOTHING), { self: { ...EU, name: 'old' } }, { self: EU }],
  ['range', (registry) => registry.setSelf(EU, NOTHING), { self: { ...EU, cidr: US.cidr } }, { self: EU }],
  ['peer', (registry) => registry.addPeer(US, NOTHING), withPeer({ ...US, secret: 'old' }), withPeer(US)],
  [
    'address',
    (registry) => registry.setAddresses(US, []),
    withPeer({ ...US, addresses: ['192.0.2.1'] }),
    withPeer(US),
  ],
  ['removal', (registry) => registry.removePeer(US), withPeer(US), { peers: new Map() }],
  ['token', (registry) => registry.createToken(), { get: () => undefined }, { get: () => ({}) }],
] satisfies [string, (registry: Registry) => Promise<unknown>, object, object][])
  test(`a command waits until the settings show its ${what}`, async () => {
    const settings = sketchOf<MeshSettings>({});
    let isDone = false;
    const done = change(new Registry(memoryStore(), Object.assign(settings, outdated))).then(
      () => (isDone = true),
    );
    await setImmediate();
    assert.equal(isDone, false);
    Object.assign(settings, current);
    await done;
  });

test('only the tokens that have not expired are valid, and a lost cluster is forgotten once', async () => {
  const store = memoryStore();
  const registry = new Registry(store, sketchOf<MeshSettings>({}));
  for (const [id, expires] of Object.entries({ old: 1, new: Number.MAX_SAFE_INTEGER }))
    await store.put(MESH_KEYS.tokens + id, { secret: 'secret', expires });
  await store.put(`${MESH_KEYS.lost}us`, { cidr: US.cidr });
  assert.deepEqual(await registry.validTokens(), ['new']);
  assert.deepEqual(
    [await registry.removeLost('us'), await registry.removeLost('us')],
    [{ cidr: US.cidr }, undefined],
  );
});
