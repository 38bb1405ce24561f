import assert from 'node:assert/strict';
import { test } from 'node:test';
import { monotonicClock } from '../../../base/core/index.ts';
import { AwaitedHosts } from './encryption.ts';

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
