import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../engine.ts';
import { produceFrame, requestFrame, responseTo, side, slotOf } from '../kafka.test-support.ts';
import type { Structure } from './decode.ts';
import { messageSchema } from './messages.ts';
import { planRequest } from './plan.ts';
import { encodeRequest, inspect } from './request.ts';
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

test('SASL with version 1 of its handshake needs no tunnel, and a refused version 0 has a reason', () => {
  const handshake = requestFrame(17, 1, {});
  const { outcome: _, ...plan } = planRequest(OPEN, handshake);
  assert.deepEqual(plan, { forward: handshake, expected: { correlation: 7 } });
  const { status, reason, request } = planRequest(CONSUMER, requestFrame(17, 0, {})).outcome;
  assert.deepEqual([status, request.apiKey], [35, 17]);
  assert.match(reason ?? '', /needs version 1 of SaslHandshake/);
});

test('a slot without rules on Kafka denies every request', () => {
  const http = { filter: { kind: 'http' as const, layers: [] }, isAudited: false };
  for (const sides of [{}, { egress: http }])
    assert.equal(
      planRequest({ number: 1, kind: 'kafka', ...sides }, produceFrame('a')).outcome.verdict,
      'denied',
    );
});

test('a denied request gets an error for each partition, without its tagged fields, or nothing if it has acks=0', () => {
  const tags = Buffer.from('010001aa', 'hex');
  const request = requestFrame(0, 9, {
    acks: 1,
    topics: [
      { topic: 'b', partitions: [{ index: 3 }], tags },
      { topic: 'c', partitions: null },
    ],
  });
  const { outcome, answer } = planRequest(CONSUMER, request);
  const topics = responseTo(request, answer!)['topics'] as {
    topic: string;
    tags?: Buffer;
    partitions: Structure[];
  }[];
  assert.deepEqual(
    topics.map((each) => [each.topic, each.tags, each.partitions.map(({ index, error }) => [index, error])]),
    [
      ['b', undefined, [[3, 29]]],
      ['c', undefined, []],
    ],
  );
  assert.deepEqual([outcome.status, 'reason' in outcome], [29, false]);
  assert.deepEqual(Object.keys(planRequest(CONSUMER, produceFrame('b', { acks: 0 }))), ['outcome']);
});

test('a request that cannot be read ends its connection with a reason, which an allowed one does not have', () => {
  const cases: [Buffer, RegExp, next: string | undefined][] = [
    [Buffer.from('0000000100', 'hex'), /no Kafka request/, 'close'],
    [produceFrame('a').subarray(0, 30), /malformed: it ends too early/, 'close'],
    ...[-1, 13].map((version): [Buffer, RegExp, string] => [
      withVersion(requestFrame(1, 12, {}), version),
      /cannot tell the topics/,
      'close',
    ]),
    [
      encodeRequest({ key: 46, version: 0 }, { fields: [], isFlexible: true }, {}),
      /cannot tell the topics/,
      undefined,
    ],
  ];
  for (const [frame, reason, next] of cases) {
    const [denied, allowed] = [planRequest(CONSUMER, frame), planRequest(OPEN, frame)];
    assert.match(denied.outcome.reason ?? '', reason);
    assert.deepEqual(
      [denied.next, denied.forward, allowed.forward, allowed.outcome.reason],
      [next, undefined, frame, undefined],
    );
  }
});

test('a version of Metadata or Fetch that the proxy does not know passes unchanged in audit mode', () => {
  const audited: Slot = { number: 1, kind: 'kafka', ingress: side([{ topic: 'a' }], true) };
  for (const frame of [3, 1, 999].map((key) =>
    encodeRequest({ key, version: 99, correlation: 7 }, { fields: [], isFlexible: false }, {}),
  )) {
    const { outcome, ...plan } = planRequest(audited, frame);
    assert.deepEqual([outcome.verdict, plan], ['audited', { forward: frame, expected: { correlation: 7 } }]);
  }
});

test('Metadata passes unread if all topics are allowed, and is answered by the proxy if none is', () => {
  const request = requestFrame(3, 12, { topics: null });
  assert.deepEqual(planRequest(OPEN, request).expected, { correlation: 7 });
  assert.equal(inspect(planRequest(CONSUMER, request).forward!)!.body['topics'], null);
  const named = requestFrame(3, 12, { topics: [{ topic: 'a' }] });
  const { forward, answer } = planRequest(slotOf([{ apiKey: 'produce' }]), named);
  assert.deepEqual([forward, topicsOf(responseTo(named, answer!))], [undefined, [['a', 29]]]);
});

test('Metadata keeps the error for an unknown ID, and takes the ID of a request by name for none', () => {
  const [id, zero] = [Buffer.alloc(16).fill(1, 15), Buffer.alloc(16)];
  const byId = (version: number): Buffer =>
    requestFrame(3, version, {
      topics: [
        { topic: null, id },
        { topic: 'a', id: zero },
      ],
    });
  const topics = [
    { topic: null, error: 100, id },
    { topic: 'secret', id },
    { topic: 'other', id: zero },
  ];
  assert.deepEqual(topicsOf(relayed(CONSUMER, byId(12), { topics })), [
    [null, 100],
    [null, 29],
  ]);
  assert.deepEqual(topicsOf(relayed(CONSUMER, byId(11), { topics: topics.slice(1) })), [['', 29]]);
  assert.deepEqual(
    inspect(planRequest(CONSUMER, byId(12)).forward!)!.body['topics'],
    inspect(byId(12))!.body['topics'],
  );
});

test('a Fetch without a session passes unchanged, also in a version that has none', () => {
  for (const version of [6, 12]) {
    const fetch = (): Buffer => requestFrame(1, version, { epoch: -1, topics: [{ topic: 'a' }] });
    assert.deepEqual(planRequest(CONSUMER, fetch()).forward, fetch());
  }
});

test('a response to ApiVersions has no tags in its header, and keeps its own, an error, and versions that are all newer', () => {
  const request = requestFrame(18, 3, {});
  const { rewrite } = planRequest(OPEN, request).expected!;
  const frame = (hex: string): Buffer => Buffer.from(hex.replaceAll(' ', ''), 'hex');
  for (const hex of [
    '00000016 00000007 0000 02 0000000d000e00 00000000 010001aa',
    '0000000a 00000007 0023 00000000',
  ]) {
    const response = frame(hex);
    response.writeInt32BE(response.length - 4);
    assert.deepEqual(rewrite!(response), response);
  }
  assert.deepEqual(
    encodeResponse(inspect(requestFrame(12, 4, {}))!, {}),
    frame('0000000c 00000007 00 00000000 0000 00'),
  );
  assert.deepEqual(
    encodeResponse(inspect(requestFrame(12, 3, {}))!, {}),
    frame('0000000a 00000007 00000000 0000'),
  );
});

test('a request has the topics that it names, any topic for a name that is missing or too long, and its client in UTF-8', () => {
  const cases: [Buffer, string[]][] = [
    [requestFrame(20, 5, { topics: ['a', 'b', 'a'].map((topic) => ({ topic })) }), ['a', 'b']],
    [requestFrame(20, 5, { topics: [{ topic: null }] }), ['*']],
    [requestFrame(20, 5, { topics: [{ topic: 'a'.repeat(256) }] }), ['*']],
    [requestFrame(32, 4, { resources: [{ resourceType: 2, resource: 'a' }] }), ['a']],
    [requestFrame(30, 3, { resources: [{ resourceType: 2, resource: 'a', pattern: 3 }] }), ['a']],
    [requestFrame(75, 0, { described: [{ topic: 'a' }] }), ['a']],
    [requestFrame(68, 1, { subscribed: [{ topic: 'a' }], regex: '' }), ['a']],
    [requestFrame(3, 12, { topics: [{ topic: null }, { topic: 'a' }] }), ['a']],
    [requestFrame(12, 4, {}), []],
  ];
  for (const [frame, topics] of cases) assert.deepEqual(inspect(frame)?.request.topics, topics);
  const header = { key: 12, version: 0, correlation: 7, client: Buffer.from('é').toString('latin1') };
  assert.equal(inspect(encodeRequest(header, messageSchema(12, 0)!.request!, {}))?.request.clientID, 'é');
});

test('the response to a version of ApiVersions that does not exist passes unread', () => {
  assert.deepEqual(planRequest(OPEN, withVersion(requestFrame(18, 0, {}), -1)).expected, { correlation: 7 });
});

test('a request for the metadata of all topics is forwarded as one for all', () => {
  const request = requestFrame(3, 1, { topics: null });
  assert.deepEqual(planRequest(CONSUMER, request).forward, request);
});

test('the error code of ApiVersions directly follows the correlation ID, also in a version with tags', () => {
  assert.equal(encodeResponse(inspect(requestFrame(18, 3, {}))!, {}, 35).readInt16BE(8), 35);
});
