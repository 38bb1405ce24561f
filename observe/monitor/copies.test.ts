import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UDP } from '../../base/core/index.ts';
import { EventType, PolicyDirection } from '../../bpf/index.ts';
import { cachedPorts, useOfCopy } from './copies.ts';

const [LISTENS, DEAF, UNKNOWN] = [1, 2, 0];
const PORTS = new Map([
  [LISTENS, new Set([5353])],
  [DEAF, new Set([53])],
]);

/** Returns the use of an event at each kind of receiver. */
function uses(change: object): string[] {
  const event = { type: EventType.EVENT_POLICY_VERDICT, reason: 0, protocol: UDP, destinationPort: 5353 };
  return [LISTENS, DEAF, UNKNOWN].map((destinationEndpoint) =>
    useOfCopy(
      { ...event, direction: PolicyDirection.DIRECTION_INGRESS, destinationEndpoint, ...change },
      (number) => PORTS.get(number),
    ),
  );
}

test('an allowed copy is learned for its sender, and for a receiver only if that has a socket for it', () => {
  assert.deepEqual(uses({ direction: PolicyDirection.DIRECTION_EGRESS }), ['learn', 'learn', 'learn']);
  assert.deepEqual(uses({}), ['learn', 'none', 'none']);
});

test('a denied copy is a flow unless its receiver has no socket for it', () => {
  for (const type of [EventType.EVENT_POLICY_VERDICT, EventType.EVENT_DROP])
    assert.deepEqual(uses({ type, reason: 133 }), ['flow', 'none', 'flow']);
  assert.deepEqual(uses({ protocol: 112, reason: 133 }), ['flow', 'flow', 'flow']);
  assert.deepEqual(uses({ protocol: 112 }), ['none', 'none', 'none']);
  assert.deepEqual(uses({ type: EventType.EVENT_TRACE }), ['flow', 'flow', 'flow']);
});

test('the ports of a container that has ended are unknown', () => {
  assert.equal(cachedPorts(() => '/proc/0/ns/net')(1), undefined);
});
