import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { RequestRecord, Slot } from '../engine.ts';
import { produceFrame, requestFrame, responseTo, slotOf } from '../kafka.test-support.ts';
import { settled, socketPair } from '../sockets.test-support.ts';
import { Connection, MAX_FRAME } from './connection.ts';
import { Peer, SMALL_BYTES, SOCKET_OPTIONS } from './peer.ts';
import { planRequest } from './plan.ts';
import { Quota } from './quota.ts';
import { inspect } from './request.ts';
import { encodeResponse } from './response.ts';

const [ONLY_A, OPEN] = [slotOf([{ topic: 'a' }]), slotOf([{}])];
const ADDRESSES = { client: { address: '10.0.0.1', port: 1 }, server: { address: '10.0.0.2', port: 9092 } };
const [ALLOWED, DENIED] = [produceFrame('a', { correlation: 1 }), produceFrame('b', { correlation: 2 })];
const [ANSWER, DENIAL] = [answerTo(ALLOWED), planRequest(ONLY_A, DENIED).answer!];
const LARGE = produceFrame('a', { size: SMALL_BYTES });
const HELLO = Buffer.from('16030100', 'hex');
const QUOTA = 2 * SMALL_BYTES;

function answerTo(request: Buffer, body = {}): Buffer {
  return encodeResponse(inspect(request)!, body);
}

async function setUp(context: TestContext, slot = ONLY_A) {
  const [client, ofClient] = await socketPair(context, SOCKET_OPTIONS);
  const [broker, ofBroker] = await socketPair(context, SOCKET_OPTIONS);
  const records: RequestRecord[] = [];
  const rules = { slot: (): Slot => slot };
  const quotas = { requests: new Quota(QUOTA, QUOTA), responses: new Quota(QUOTA, QUOTA) };
  const connection = new Connection({
    ...{ client: new Peer(ofClient), broker: new Peer(ofBroker), addresses: ADDRESSES, quotas },
    slot: () => rules.slot(),
    report: (record) => records.push(record),
  });
  const send = (...frames: Buffer[]): Promise<void> => (
    client.socket.write(Buffer.concat(frames)),
    settled()
  );
  const respond = (...frames: Buffer[]): Promise<void> => (
    broker.socket.write(Buffer.concat(frames)),
    settled()
  );
  return {
    client,
    broker,
    ofClient,
    ofBroker,
    records,
    rules,
    quotas,
    connection,
    send,
    respond,
    ended: connection.run(),
  };
}

test('a request and its response pass unchanged in any pieces, and are reported once with the latency', async (context) => {
  const { client, broker, records, send, respond } = await setUp(context);
  for (const byte of ALLOWED) await send(Buffer.of(byte));
  assert.deepEqual([await broker.received(ALLOWED.length), records.length], [ALLOWED, 0]);
  for (const byte of ANSWER) await respond(Buffer.of(byte));
  assert.deepEqual(await client.received(ANSWER.length), ANSWER);
  const request = { kind: 'kafka', apiKey: 0, apiVersion: 9, clientID: 'test', topics: ['a'] };
  assert.deepEqual(
    records.map((record) => ({ ...record, time: 0, latencyMs: typeof record.latencyMs })),
    [
      {
        ...ADDRESSES,
        request,
        verdict: 'allowed',
        direction: 'ingress',
        rule: 1,
        time: 0,
        latencyMs: 'number',
      },
    ],
  );
});

test('a denial follows the whole response to an earlier request, and later requests pass', async (context) => {
  const { client, broker, records, send, respond } = await setUp(context);
  await send(ALLOWED, DENIED, ALLOWED);
  await respond(ANSWER.subarray(0, 9));
  await respond(ANSWER.subarray(9));
  await respond(ANSWER.subarray(0, 9));
  await send(DENIED);
  await respond(ANSWER.subarray(9));
  const expected = Buffer.concat([ANSWER, DENIAL, ANSWER, DENIAL]);
  assert.deepEqual(
    [await client.received(expected.length), broker.bytes],
    [expected, Buffer.concat([ALLOWED, ALLOWED])],
  );
  assert.deepEqual(
    records.map(({ verdict }) => verdict),
    ['denied', 'allowed', 'allowed', 'denied'],
  );
});

test('a response to a request that needs none passes, and does not count for the next request', async (context) => {
  const { client, records, send, respond } = await setUp(context);
  const unacknowledged = produceFrame('a', { acks: 0, correlation: 9 });
  await send(unacknowledged, ALLOWED);
  await respond(answerTo(unacknowledged));
  assert.deepEqual(await client.received(ANSWER.length), answerTo(unacknowledged));
  assert.deepEqual(
    records.map(({ latencyMs }) => latencyMs),
    [undefined],
  );
});

test('the broker gets at most 128 requests without a response, and those are reported when the connection fails', async (context) => {
  const { broker, ofClient, records, send, respond, ended } = await setUp(context);
  await send(...Array.from({ length: 130 }, () => ALLOWED));
  assert.equal((await broker.received(128 * ALLOWED.length)).length, 128 * ALLOWED.length);
  await respond(ANSWER);
  assert.equal((await broker.received(129 * ALLOWED.length)).length, 129 * ALLOWED.length);
  ofClient.destroy(new Error('reset'));
  await Promise.all([ended, broker.outcome]);
  assert.equal(records.length, 129);
});

test('a client that has finished sending gets its responses, and the connection ends with the broker', async (context) => {
  const { client, broker, ended } = await setUp(context);
  client.socket.end(Buffer.concat([ALLOWED, ALLOWED.subarray(0, 9)]));
  assert.deepEqual([await broker.outcome, broker.bytes], ['end', ALLOWED]);
  broker.socket.end(Buffer.concat([ANSWER, ANSWER.subarray(0, 9)]));
  await ended;
  assert.deepEqual(
    [await client.outcome, client.bytes],
    ['end', Buffer.concat([ANSWER, ANSWER.subarray(0, 9)])],
  );
});

test('finishing completes the request that has begun, and takes no further one', async (context) => {
  const { client, broker, connection, send, respond } = await setUp(context);
  await send(ALLOWED.subarray(0, 9));
  const finished = connection.finish();
  await settled();
  await send(ALLOWED.subarray(9), ALLOWED);
  await respond(ANSWER);
  await Promise.all([finished, client.outcome, broker.outcome]);
  assert.deepEqual([broker.bytes, client.bytes], [ALLOWED, ANSWER]);
});

test('finishing waits for a request that has no response', async (context) => {
  const { broker, connection, send } = await setUp(context);
  const request = produceFrame('a', { acks: 0 });
  await send(request.subarray(0, 9));
  await Promise.all([connection.finish(), send(request.subarray(9)), broker.outcome]);
  assert.deepEqual(broker.bytes, request);
});

test('data that is no request ends the connection with a reason, after the earlier responses', async (context) => {
  const reasons = {
    '16030100': /uses TLS/,
    '16040100': /larger than 100 MiB/,
    '17030100': /larger/,
    '0000000100': /no Kafka request$/,
  };
  for (const [hex, reason] of Object.entries(reasons)) {
    const { client, broker, records, send, respond, ended } = await setUp(context);
    await send(ALLOWED, Buffer.from(hex, 'hex'), ALLOWED);
    await respond(ANSWER);
    await Promise.all([ended, client.outcome, broker.outcome]);
    assert.deepEqual([broker.bytes, client.bytes, records.length], [ALLOWED, ANSWER, 2]);
    assert.match(records[0]?.reason ?? '', reason);
  }
});

test('other data passes while the rules allow everything, and only such a connection ends with stricter rules', async (context) => {
  for (const start of [HELLO, Buffer.from('0000000100', 'hex')]) {
    const { client, broker, records, rules, connection, send, respond, ended } = await setUp(context, OPEN);
    rules.slot = () => ONLY_A;
    connection.review();
    rules.slot = () => OPEN;
    await send(ALLOWED, start);
    connection.review();
    await send(DENIED);
    await respond(ANSWER, HELLO);
    assert.deepEqual(await client.received(ANSWER.length + 4), Buffer.concat([ANSWER, HELLO]));
    assert.deepEqual([broker.bytes, records.length], [Buffer.concat([ALLOWED, start, DENIED]), 2]);
    rules.slot = () => ONLY_A;
    connection.review();
    await Promise.all([ended, client.outcome, broker.outcome]);
  }
});

test('a response that the proxy changes comes before the next request is read', async (context) => {
  const { client, broker, send, respond } = await setUp(context, OPEN);
  const request = requestFrame(18, 3, {});
  await send(request, ALLOWED);
  assert.deepEqual(await broker.received(request.length), request);
  await respond(answerTo(request, { apis: [{ key: 0, min: 0, max: 99 }] }));
  assert.deepEqual(responseTo(request, await client.received(1))['apis'], [{ key: 0, min: 0, max: 12 }]);
});

test('a response that must be changed ends the connection if it is malformed or too large', async (context) => {
  for (const size of [4, MAX_FRAME + 1]) {
    const { client, send, respond, ended } = await setUp(context, OPEN);
    const head = Buffer.from('0000000000000007', 'hex');
    head.writeUInt32BE(size);
    await send(requestFrame(18, 3, {}));
    await Promise.all([respond(head), ended, client.outcome]);
    assert.equal(client.text, '');
  }
});

test('a bug ends the connection, and is not hidden', async (context) => {
  const { client, broker, rules, send, ended } = await setUp(context);
  rules.slot = () => assert.fail('bug');
  await Promise.all([assert.rejects(ended, /bug/), send(ALLOWED), client.outcome, broker.outcome]);
});

test('only a large request waits for its quota, and returns it afterwards', async (context) => {
  const { broker, quotas, send } = await setUp(context);
  quotas.requests.take('other', QUOTA);
  await send(ALLOWED, LARGE);
  assert.deepEqual(await broker.received(ALLOWED.length), ALLOWED);
  quotas.requests.release('other', QUOTA);
  await send(ALLOWED);
  await broker.received(2 * ALLOWED.length + LARGE.length);
  assert.deepEqual([quotas.requests.take('other', QUOTA), quotas.requests.take('third', 1)], [true, false]);
});

test('a connection that is closed while it waits for its quota takes none', async (context) => {
  const { quotas, connection, send, ended } = await setUp(context);
  quotas.requests.take('other', QUOTA);
  await send(LARGE);
  connection.close();
  await ended;
  assert.equal(quotas.requests.take('third', 1), false);
});

test('a large request that is incomplete after two minutes ends its connection, and no other one does', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { broker, ofClient, quotas, send, ended } = await setUp(context);
  await send(LARGE, ALLOWED.subarray(0, 9));
  await broker.received(LARGE.length);
  await settled();
  context.mock.timers.tick(120_000);
  assert.equal(ofClient.destroyed, false);
  await send(ALLOWED.subarray(9), LARGE.subarray(0, 9));
  await broker.received(LARGE.length + ALLOWED.length);
  context.mock.timers.tick(120_000);
  await ended;
  assert.equal(quotas.requests.take('other', QUOTA), true);
});

test('a record has at most a hundred topics', async (context) => {
  const { client, records, send } = await setUp(context);
  await send(requestFrame(20, 5, { topics: Array.from({ length: 101 }, (_, at) => ({ topic: `t${at}` })) }));
  await client.received(1);
  assert.deepEqual(
    records.map(({ request }) => request.kind === 'kafka' && request.topics.length),
    [100],
  );
});
