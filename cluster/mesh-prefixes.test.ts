import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import { MeshPrefixes } from './mesh-prefixes.ts';
import type { MeshPeer } from './mesh-settings.ts';

const HOUR = 3_600_000;
const US: MeshPeer = { name: 'us', cidr: '10.222.0.0/16', index: 1, secret: '', addresses: [] };

async function disconnected() {
  const clock = { time: 0, now: () => clock.time };
  const peers = new Map([['us', US]]);
  const settings = { self: { name: 'eu', cidr: '10.221.0.0/16' }, peers, onChange: new Listeners() };
  const local: Pick<Store, 'get' | 'put'> = { get: async () => undefined, put: async () => 1 };
  const prefixes = new MeshPrefixes({ settings, local, clock });
  await prefixes.load();
  assert.deepEqual(prefixes.due(), []);
  peers.clear();
  settings.onChange.emit();
  const end = (hasSockets: boolean): void =>
    prefixes.due().forEach((range) => prefixes.noteEnded(range, hasSockets));
  return { prefixes, settings, clock, end };
}

test('the ranges of a disconnected cluster open after an hour, and only when no socket is left', async () => {
  const { prefixes, clock, end } = await disconnected();
  assert.equal(prefixes.due().length, 2);
  end(false);
  assert.deepEqual([prefixes.due(), prefixes.foreign.length], [[], 2]);
  clock.time = HOUR;
  end(true);
  assert.deepEqual(
    prefixes.foreign.map(({ closedUntil }) => closedUntil),
    [2 * HOUR, 2 * HOUR],
  );
  clock.time = 2 * HOUR;
  end(false);
  assert.deepEqual(prefixes.foreign, []);
});

test('the connections of a cluster that is connected again are not ended', async () => {
  const { prefixes, settings, clock } = await disconnected();
  settings.peers.set('us', US);
  settings.onChange.emit();
  clock.time = 2 * HOUR;
  assert.deepEqual([prefixes.due(), prefixes.foreign.length], [[], 2]);
});
