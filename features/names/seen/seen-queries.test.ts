import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeAnswer } from '../../../bpf/index.ts';
import { SeenQueries, type SeenQuery } from './seen-queries.ts';

const CLIENT = { address: '10.210.0.4', port: 40000 };
const SERVER = { address: '192.0.2.53', port: 53 };
const TO_DOCKER = { client: CLIENT, server: { address: '127.0.0.11', port: 53 }, protocol: 17 } as const;
const DNS = { query: 'api.test', type: 'A', rcode: 0, addresses: ['203.0.113.10'], ttl: 60 };

/** Returns a message about "Api.test" with one address. */
function message(flags = '8180'): Buffer {
  const question = '0341706904746573740000010001';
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
  seen.drain();
  seen.report({ ...TO_DOCKER, time: 0, dns: DNS }, true);
  assert.deepEqual(
    queries.map(({ server }) => server),
    [SERVER],
  );
  seen.report({ ...TO_DOCKER, time: 0, dns: DNS }, true);
  seen.report({ ...TO_DOCKER, time: 0, dns: DNS }, true);
  assert.equal(queries.length, 3);
});

test("the resolver's answer to a forwarded query hides only an equal answer in Docker's place within a second", () => {
  const count = (change: Partial<SeenQuery>): number => {
    const { seen, queries } = setUp([]);
    const query = { ...TO_DOCKER, time: 0, dns: DNS };
    seen.report({ ...query, server: SERVER }, false);
    seen.report({ ...query, ...change }, true);
    return queries.length;
  };
  const others = [
    { time: 1000 },
    { dns: { ...DNS, type: 'AAAA' } },
    { client: { address: '10.0.0.9', port: 1 } },
  ];
  assert.deepEqual([{ time: 999 }, ...others].map(count), [1, 2, 2, 2]);
});

test('the copy of a dropped query gives its name once, and is no answer', () => {
  const { seen, queries } = setUp([message('0100')]);
  assert.equal(seen.droppedName(1n, CLIENT), undefined);
  assert.equal(seen.droppedName(0n, CLIENT), 'api.test');
  assert.equal(seen.droppedName(0n, CLIENT), undefined);
  assert.deepEqual(queries, []);
});
