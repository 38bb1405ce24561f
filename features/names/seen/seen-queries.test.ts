import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from '../../../base/core/random.test-support.ts';
import { encodeAnswer } from '../../../bpf/index.ts';
import { describeResponse } from './seen-queries.ts';
import { SeenQueries, type SeenQuery } from './seen-queries.ts';

const CLIENT = { address: '10.210.0.4', port: 40000 };
const SERVER = { address: '192.0.2.53', port: 53 };
const TO_DOCKER = { client: CLIENT, server: { address: '127.0.0.11', port: 53 }, protocol: 17 } as const;
const DNS = { query: 'api.test', type: 'A', rcode: 0, addresses: ['203.0.113.10'], ttl: 60 };

/** Returns a message about "Api.test" with one address. */
function message(flags = '8180', type = '0001'): Buffer {
  const question = `03417069047465737400${type}0001`;
  return Buffer.from(`1234${flags}0001000100000000${question}c00c000100010000003c0004cb00710a`, 'hex');
}

/** The ring has a copy of each message from the time of the boot. */
function setUp(
  messages: Buffer[],
  origin = { endpoint: 0, protocol: 0 },
): { seen: SeenQueries; queries: SeenQuery[] } {
  const time = 0n;
  const ends = { client: CLIENT.address, clientPort: CLIENT.port, server: SERVER.address, serverPort: 53 };
  const records = messages.map((bytes) => Buffer.concat([encodeAnswer({ time, ...ends, ...origin }), bytes]));
  const consume = (onRecord: (bytes: Buffer) => void): number => records.splice(0).map(onRecord).length;
  const queries: SeenQuery[] = [];
  return {
    seen: new SeenQueries(
      { consume },
      (query) => queries.push(query),
      (id) => (id === 7 ? '10.0.0.7' : undefined),
    ),
    queries,
  };
}

test('describes a response by its question and its addresses', () => {
  assert.deepEqual(describeResponse(message()), DNS);
  assert.equal(describeResponse(message('8180', '0063'))?.type, '99');
});

test("Docker's answers get the address of their endpoint, and are forgeable over TCP", () => {
  const read = (endpoint: number, protocol: number): unknown[] => {
    const { seen, queries } = setUp([message()], { endpoint, protocol });
    seen.drain();
    return queries.map(({ client, isForgeable }) => [client.address, isForgeable]);
  };
  assert.deepEqual(
    [read(7, 17), read(7, 6), read(8, 17)],
    [[['10.0.0.7', undefined]], [['10.0.0.7', true]], []],
  );
});

test('an error and a cut record have no addresses, and a query is no response', () => {
  const empty = { query: 'api.test', type: 'A', addresses: [] };
  assert.deepEqual(describeResponse(message('8183')), { ...empty, rcode: 3 });
  assert.deepEqual(describeResponse(message().subarray(0, -1)), { ...empty, rcode: 0 });
  assert.equal(describeResponse(message('0100')), undefined);
});

test('a damaged response has a printable name, or none', () => {
  const change = fc.tuple(fc.nat(message().length - 1), fc.nat(255));
  fc.assert(
    fc.property(fc.array(change), fc.nat(message().length), (changes, length) => {
      const bytes = message();
      for (const [at, byte] of changes) bytes[at] = byte;
      assert.match(describeResponse(bytes.subarray(0, length))?.query ?? '', /^[!-~]*$/);
    }),
  );
});

test('reports the copies of the datapath with the time of the packet, and skips other datagrams', (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: 100_000 });
  t.mock.method(process.hrtime, 'bigint', () => 60_000_000_000n);
  const { seen, queries } = setUp([Buffer.alloc(20), message()]);
  seen.drain();
  assert.deepEqual(queries, [
    { time: 40_000, monotonicTime: 0n, client: CLIENT, server: SERVER, protocol: 17, dns: DNS },
  ]);
});

test('a query that Docker has forwarded through the datapath is reported once', (t) => {
  t.mock.timers.enable({ apis: ['Date'] });
  t.mock.method(process.hrtime, 'bigint', () => 0n);
  const { seen, queries } = setUp([message()]);
  seen.reportOfDocker(message(), TO_DOCKER);
  seen.drain();
  assert.deepEqual(
    queries.map(({ server }) => server),
    [SERVER],
  );
  seen.reportOfDocker(message(), TO_DOCKER);
  seen.reportOfDocker(message(), TO_DOCKER);
  seen.drain();
  assert.equal(queries.length, 3);
});

test("the agent's own answers are reported together and in their order, also if nothing drains them", async () => {
  const { seen, queries } = setUp([]);
  for (const type of ['0001', '001c']) {
    seen.report(message('8180', type), { client: CLIENT, server: SERVER, protocol: 17 });
    await Promise.resolve();
  }
  assert.equal(queries.length, 0);
  await turn();
  assert.deepEqual(
    queries.map(({ dns }) => dns.type),
    ['A', 'AAAA'],
  );
});

test('the copy of a dropped query gives its name once, and is no answer', () => {
  const { seen, queries } = setUp([message('0100')]);
  assert.equal(seen.droppedName(1n, CLIENT), undefined);
  assert.equal(seen.droppedName(0n, CLIENT), 'api.test');
  assert.equal(seen.droppedName(0n, CLIENT), undefined);
  assert.deepEqual(queries, []);
});
