import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CHECK_MS, DeadHostCheck, type Outage, type Stage } from './dead-host.ts';

/** Returns the nominal time after which a request ends in a stage, or undefined if it waits for its timeout. */
function endsAfter(stage: Stage, outages: (Outage | undefined)[], roundTripMs = 0): number | undefined {
  const check = new DeadHostCheck(roundTripMs);
  check.reach(stage);
  for (let at = 0; at < 200; at++)
    if (check.isDead(outages[Math.min(at, outages.length - 1)])) return (at + 1) * CHECK_MS;
  return undefined;
}

test('a request waits for a host that answers its probes, in each stage', () => {
  for (const stage of ['connecting', 'accepted', 'secured'] as const)
    assert.equal(endsAfter(stage, [undefined]), undefined);
});

test('a host that misses its probes gets a short time to accept a connection, and more if it is distant', () => {
  assert.deepEqual(
    [
      endsAfter('connecting', ['suspect']),
      endsAfter('connecting', ['down']),
      endsAfter('connecting', ['down'], 600),
    ],
    [400, 400, 1_600],
  );
});

test('an open connection ends when its host goes down, but not for a few missed probes or an earlier outage', () => {
  for (const stage of ['accepted', 'secured'] as const) {
    assert.equal(endsAfter(stage, [undefined, 'suspect', 'down']), 300);
    assert.equal(endsAfter(stage, ['suspect']), undefined);
    assert.equal(endsAfter(stage, ['down']), undefined);
  }
});

test('a frozen agent gets a short time for the handshake, and the whole timeout after it', () => {
  assert.deepEqual([endsAfter('accepted', ['frozen']), endsAfter('secured', ['frozen'])], [400, undefined]);
});

test('a host that goes down while a connection is being opened still gets its short time', () => {
  assert.equal(endsAfter('connecting', [undefined, 'down']), 400);
});
