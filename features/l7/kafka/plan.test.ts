import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../engine.ts';
import { produceFrame, requestFrame, responseTo, side, slotOf } from '../kafka.test-support.ts';
import type { Structure } from './decode.ts';
import { planRequest } from './plan.ts';
import { inspect } from './request.ts';
import { encodeResponse } from './response.ts';

const CONSUMER = slotOf([{ role: 'consume', topic: 'a' }]);
const OPEN = slotOf([{}]);

/** Returns what the client gets if the broker responds with `body`. */
function relayed(slot: Slot, request: Buffer, body: Structure): Structure {
  const frame = encodeResponse(inspect(request)!, body);
  return responseTo(request, planRequest(slot, request).expected!.rewrite?.(frame) ?? frame);
}

function topicsOf(body: Structure): unknown[] {
  return (body['topics'] as Structure[]).map(({ topic, error }) => [topic, error]);
}

function withVersion(frame: Buffer, version: number): Buffer {
  frame.writeInt16BE(version, 6);
  return frame;
}

test('a Kafka request passes only if both sides allow it, and an audited side only reports it', () => {
  const [onlyA, onlyB] = [[{ topic: 'x' }, { topic: 'a' }], [{ topic: 'b' }]];
  const decided = (sides: Partial<Slot>): unknown[] => {
    const { outcome, forward } = planRequest({ number: 1, kind: 'kafka', ...sides }, produceFrame('a'));
    return [outcome.verdict, outcome.direction, outcome.rule, forward !== undefined];
  };
  assert.deepEqual(decided({ egress: side([{}]), ingress: side(onlyA) }), ['allowed', 'ingress', 2, true]);
  assert.deepEqual(decided({ egress: side(onlyA) }), ['allowed', 'egress', 2, true]);
  assert.deepEqual(decided({ egress: side(onlyB), ingress: side(onlyA) }), ['denied', 'egress', 1, false]);
  assert.deepEqual(decided({ egress: side(onlyB, true), ingress: side(onlyA) }), [
    'audited',
    'egress',
    1,
    true,
  ]);
  assert.deepEqual(decided({ egress: side(onlyB, true), ingress: side(onlyB) }), [
    'denied',
    'ingress',
    1,
    false,
  ]);
});

test('a Fetch under a rule with a topic gets no session, and an existing session is reported as ended', () => {
  const fetch = (epoch: number): Buffer =>
    requestFrame(1, 12, { epoch, topics: epoch ? [] : [{ topic: 'a' }] });
  assert.equal(inspect(planRequest(CONSUMER, fetch(0)).forward!)!.body['epoch'], -1);
  const { forward, answer } = planRequest(CONSUMER, fetch(5));
  assert.equal(forward, undefined);
  assert.equal(responseTo(fetch(5), answer!)['sessionError'], 70);
  for (const epoch of [0, 5]) assert.deepEqual(planRequest(OPEN, fetch(epoch)).forward, fetch(epoch));
});

test('Metadata neither sends denied topics to the broker nor shows them, by name, by ID or in the list of all', () => {
  const id = Buffer.alloc(16, 1);
  const named = requestFrame(3, 12, { topics: [{ topic: 'a' }, { topic: 'secret' }] });
  assert.ok(!planRequest(CONSUMER, named).forward!.includes('secret'));
  assert.deepEqual(topicsOf(relayed(CONSUMER, named, { topics: [{ topic: 'a' }] })), [
    ['a', 0],
    ['secret', 29],
  ]);
  const byId = requestFrame(3, 12, { topics: [{ topic: null, id }] });
  assert.deepEqual(topicsOf(relayed(CONSUMER, byId, { topics: [{ topic: 'secret', id }] })), [[null, 29]]);
  const all = { topics: [{ topic: 'a' }, { topic: 'secret', id }] };
  for (const request of [requestFrame(3, 12, { topics: null }), requestFrame(3, 0, { topics: [] })])
    assert.deepEqual(topicsOf(relayed(CONSUMER, request, all)), [['a', 0]]);
});

test('ApiVersions offers only versions that the proxy can read, and a newer version of itself is declined', () => {
  const apis = [
    { key: 0, min: 0, max: 13 },
    { key: 3, min: 0, max: 2 },
    { key: 999, min: 0, max: 50 },
  ];
  const offered = relayed(OPEN, requestFrame(18, 3, {}), { apis })['apis'] as Structure[];
  assert.deepEqual(
    offered.map(({ max }) => max),
    [12, 2, 50],
  );
  const { answer } = planRequest(CONSUMER, withVersion(requestFrame(18, 3, {}), 9));
  assert.deepEqual(responseTo(requestFrame(18, 0, {}), answer!), {
    error: 35,
    apis: [{ key: 18, min: 0, max: 4 }],
  });
});

test('a Kafka request that can concern any topic passes only by a rule without a topic', () => {
  const requests = [
    withVersion(requestFrame(1, 12, {}), 13),
    requestFrame(1, 12, { topics: [{ topic: 'a' }] }).subarray(0, 48),
    requestFrame(9, 7, { topics: null }),
    requestFrame(9, 8, { groups: [{ topics: null }] }),
    requestFrame(68, 1, { subscribed: [{ topic: 'a' }], regex: '.*' }),
    requestFrame(32, 4, { resources: [{ resourceType: 4, resource: 'a' }] }),
    requestFrame(30, 3, { resources: [{ resourceType: 2, resource: 'a', pattern: 4 }] }),
    requestFrame(75, 0, { described: [] }),
    requestFrame(20, 5, { topics: Array.from({ length: 100_001 }, () => ({ topic: 'a' })) }),
  ];
  const narrow = slotOf([{ role: 'consume', topic: 'a' }, { topic: 'a' }]);
  for (const request of requests) {
    assert.equal(planRequest(narrow, request).forward, undefined);
    assert.equal(planRequest(OPEN, request).forward, request);
  }
});

test('a Produce with acks=0 awaits no response, also in a version that the proxy does not know', () => {
  for (const version of [9, 13]) {
    const expects = (acks: number): boolean =>
      'expected' in planRequest(OPEN, withVersion(produceFrame('a', { acks }), version));
    assert.deepEqual([expects(0), expects(1)], [false, true]);
  }
});

test('SASL with raw tokens is refused unless the rules allow everything', () => {
  const handshake = requestFrame(17, 0, {});
  assert.equal(responseTo(handshake, planRequest(CONSUMER, handshake).answer!)['error'], 35);
  assert.equal(planRequest(OPEN, handshake).next, 'tunnel');
});
