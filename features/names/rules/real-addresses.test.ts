import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { test, type TestContext } from 'node:test';
import { monotonicClock } from '../../../base/core/index.ts';
import { eventually } from '../../../base/core/wait.test-support.ts';
import { HOST, record, responseTo, TYPE } from '../proxy/dns.test-support.ts';
import { parseQuestion, QUESTION_END } from '../proxy/message.ts';
import { RealAddresses } from './proxied-names.ts';

/** Starts a server that has the address 198.51.100.`last` for each name, or none for 0. */
async function start(context: TestContext) {
  const state = { now: 0, last: 1 };
  context.mock.method(monotonicClock, 'now', () => state.now);
  const socket = createSocket('udp4', (message, { port }) => {
    const query = message.subarray(0, parseQuestion(message)!.end).fill(0, 10, 12);
    const hasAddress = state.last > 0 && query.readUInt16BE(query.length - QUESTION_END) === TYPE.A;
    socket.send(
      responseTo(query, hasAddress ? [record(TYPE.A, Buffer.of(198, 51, 100, state.last))] : []),
      port,
      HOST,
    );
  });
  context.after(() => void socket.close());
  await once(socket.bind(0, HOST), 'listening');
  const real = new RealAddresses();
  return { state, lookUp: (name: string) => real.of(name, `${HOST}:${socket.address().port}`) };
}

test('the addresses of a name are kept for 30 seconds', async (context) => {
  const { state, lookUp } = await start(context);
  assert.deepEqual(await lookUp('a.example'), ['198.51.100.1']);
  Object.assign(state, { now: 29_999, last: 2 });
  assert.deepEqual(
    [await lookUp('b.example'), await lookUp('a.example')],
    [['198.51.100.2'], ['198.51.100.1']],
  );
  state.now = 30_000;
  assert.deepEqual(await lookUp('a.example'), ['198.51.100.2']);
});

test('a name without addresses is looked up again in the background', async (context) => {
  const { state, lookUp } = await start(context);
  state.last = 0;
  assert.deepEqual(await lookUp('a.example'), []);
  Object.assign(state, { now: 30_000, last: 1 });
  assert.deepEqual(await lookUp('a.example'), []);
  await eventually(async () => assert.deepEqual(await lookUp('a.example'), ['198.51.100.1']));
});

test('512 lookups run at a time, and equal ones count once', async () => {
  const real = new RealAddresses();
  const numbers = [...Array.from({ length: 513 }, (_, at) => at), 0];
  const results = await Promise.allSettled(numbers.map((at) => real.of(`n${at}.example`, 'no address')));
  assert.deepEqual(
    results.flatMap(({ status }, at) => (status === 'rejected' ? at : [])),
    [512],
  );
  assert.deepEqual(await real.of('n512.example', 'no address'), []);
});
