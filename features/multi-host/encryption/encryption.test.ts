import assert from 'node:assert/strict';
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { monotonicClock } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { HostFacts, PeerKey, WireguardDevice } from '../../../network/datapath/index.ts';
import { AwaitedHosts, deleteOtherKeys, loadKey } from './encryption.ts';
import type { Setting } from './setting.ts';

const ON: Setting = { phase: 'on', step: 2, generations: [1] };

function factsOf(...names: string[]): Map<string, HostFacts> {
  return new Map(names.map((name) => [name, sketchOf<HostFacts>({})]));
}

function keyOf(host: string, generation: number): PeerKey {
  return { host, generation, publicKey: `${host}${generation}`, address: '192.0.2.1' };
}

function deviceOf(generation: number, ...connected: string[]): WireguardDevice {
  return { generation, publicKey: 'own', ifindex: generation, connected: new Set(connected) };
}

function keyFolder(): string {
  return join(temporaryFolder(), 'keys');
}

test('a host that answers no probes is not reported as a missing key or a blocked port', (t) => {
  const facts = new Map(['off', 'gone', 'filtered', 'slow'].map((name) => [name, {}]));
  const keys = ['off', 'filtered'].map((host) => ({ host, generation: 1, publicKey: host }));
  const awaited = new AwaitedHosts({ facts, keys } as never, (host) => ['off', 'gone'].includes(host));
  let now = 0;
  t.mock.method(monotonicClock, 'now', () => now);
  for (now of [0, 60_000]) awaited.update({ phase: 'on', generations: [1] } as never, []);
  assert.deepEqual(awaited.problem?.split('; '), [
    'waits for gone, off: no answer to probes, see `weir health`',
    'has no key of slow',
    'has no handshake with filtered: allow UDP port 8474 between the hosts',
  ]);
});

test('a host waits for handshakes with the newest keys, except while encryption ends', (t) => {
  let now = 0;
  t.mock.method(monotonicClock, 'now', () => now);
  const problem = (
    facts: Map<string, HostFacts> | undefined,
    change: Partial<Setting>,
    ...devices: WireguardDevice[]
  ) => {
    const awaited = new AwaitedHosts(
      { facts, keys: [keyOf('a', 1), keyOf('a', 2), keyOf('b', 1)] },
      () => false,
    );
    for (now of [0, 60_000]) awaited.update({ ...ON, ...change }, devices);
    assert.equal(awaited.isEmpty, awaited.problem === undefined);
    return awaited.problem;
  };
  const [both, first] = [factsOf('a', 'b'), deviceOf(1, 'a1', 'b1')];
  const rotating: Partial<Setting> = { phase: 'rotating', generations: [1, 2] };
  assert.equal(problem(both, {}, first), undefined);
  assert.equal(problem(both, rotating, first, deviceOf(2, 'a2')), 'has no key of b');
  assert.equal(
    problem(factsOf('a'), rotating, first, deviceOf(2)),
    'has no handshake with a: allow UDP port 8473 between the hosts',
  );
  assert.equal(problem(factsOf('g', 'f', 'e', 'd', 'c'), {}, first), 'has no key of c, d, e and 2 more');
  assert.equal(problem(undefined, {}, first), 'is starting');
  for (const phase of ['accepting', 'stopping'] as const) assert.equal(problem(both, { phase }), undefined);
  assert.equal(problem(both, { phase: 'off', generations: [] }), undefined);
});

test('a missing key is a problem after seven seconds, and stays one until no host is awaited', (t) => {
  let now = 0;
  t.mock.method(monotonicClock, 'now', () => now);
  const hosts = { facts: factsOf(), keys: [] };
  const awaited = new AwaitedHosts(hosts, () => false);
  for (const [time, names, isRecent, problem] of [
    [10_000, ['a'], true, undefined],
    [16_999, ['a'], true, undefined],
    [17_000, ['a'], false, 'has no key of a'],
    [18_000, ['a', 'b'], true, 'has no key of a, b'],
    [19_000, [], false, undefined],
    [20_000, ['a'], true, undefined],
  ] as const) {
    [now, hosts.facts] = [time, factsOf(...names)];
    awaited.update(ON, []);
    assert.deepEqual([awaited.isRecent, awaited.problem], [isRecent, problem], `at ${time}`);
  }
});

test('a key is private, stays the same, and is replaced if its file is damaged', async () => {
  const folder = keyFolder();
  const key = await loadKey(folder, 1);
  assert.deepEqual(
    [folder, key.file].map((path) => statSync(path).mode & 0o777),
    [0o700, 0o600],
  );
  assert.deepEqual(await loadKey(folder, 1), key);
  writeFileSync(key.file, 'AAAA');
  const replaced = await loadKey(folder, 1);
  assert.notEqual(replaced.publicKey, key.publicKey);
  assert.deepEqual(await loadKey(folder, 1), replaced);
});

test('only the keys of generations in use are kept, and no folder without any', async () => {
  const folder = keyFolder();
  deleteOtherKeys(folder, [1]);
  for (const generation of [1, 2, 3]) await loadKey(folder, generation);
  deleteOtherKeys(folder, [2, 3]);
  assert.deepEqual(readdirSync(folder).toSorted(), ['2.key', '3.key']);
  deleteOtherKeys(folder, []);
  assert.equal(existsSync(folder), false);
});
