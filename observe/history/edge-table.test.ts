import assert from 'node:assert/strict';
import test from 'node:test';
import { edgeKey, type EdgeKey, endIn, endText, parseEnd, parseKey } from './edge-key.ts';
import { Column, EdgeTable, noTotals, type Row } from './edge-table.ts';

const end = (name: string | number): string => endText({ kind: 'container', name: String(name) });

function keyOf(change: Partial<EdgeKey> = {}): string {
  const ends = { client: end('a'), server: end('b') };
  return edgeKey({
    ...ends,
    verdict: 'denied',
    side: '',
    protocol: 'TCP',
    port: '80',
    cause: 'why',
    ...change,
  });
}

/** Counts edges, and returns for each what its row still says of it. */
function admit(table: EdgeTable, count: number, changeAt: (at: number) => Partial<EdgeKey>): string[] {
  return Array.from({ length: count }, (_, at) => {
    const { client, server, port, cause } = parseKey(table.rowOf(keyOf(changeAt(at)))[0]);
    return [parseEnd(client).name, parseEnd(server).name, port, cause].join(' ').trim();
  });
}

test('between two ends, 32 rows have a cause and 100 a port', () => {
  const table = new EdgeTable(10_000);
  const rows = admit(table, 102, (at) => ({ port: String(at) }));
  assert.deepEqual(
    [31, 32, 99, 100, 101].map((at) => rows[at]),
    ['a b 31 why', 'a b 32', 'a b 99', 'a b', 'a b'],
  );
  assert.deepEqual([table.size, admit(table, 1, () => ({ server: end('c') }))], [101, ['a c 80 why']]);
});

test('one client gets a tenth of the table, and a full table joins all further edges', () => {
  const table = new EdgeTable(20);
  assert.deepEqual(
    admit(table, 4, (at) => ({ server: end(at) })),
    ['a 0 80 why', 'a 1 80 why', 'a other', 'a other'],
  );
  const others = admit(table, 19, (at) => ({ client: end(at) }));
  assert.deepEqual([others.slice(-3), table.size], [['16 b 80 why', 'other other', 'other other'], 21]);
  assert.deepEqual(
    admit(table, 1, () => ({ server: end(1) })),
    ['a 1 80 why'],
  );
});

test("all clients of another cluster get a quarter of the table, and leave others' shares alone", () => {
  const table = new EdgeTable(20);
  const from = (cluster: string) => (at: number) => ({ client: endIn(end(at), cluster) });
  assert.deepEqual(admit(table, 7, from('east')).slice(4), ['4 b 80 why', 'other other', 'other other']);
  assert.equal(parseEnd(parseKey(table.rows().at(-1)![0]).client).cluster, 'east');
  assert.deepEqual(admit(table, 1, from('west')), ['0 b 80 why']);
});

test('merged rows add up in any order, and keep the newest flow', () => {
  const row = (port: string, lastSeen: number, flow?: string): Row => {
    const totals = Object.assign(noTotals(), { [Column.lastSeen]: lastSeen, [Column.drops]: 1 });
    return flow === undefined ? [keyOf({ port }), totals] : [keyOf({ port }), totals, flow];
  };
  const table = new EdgeTable(100);
  table.merge([row('1', 5, 'newest'), row('2', 9), row('3', 1, 'old')]);
  table.merge([row('3', 2, 'new'), row('1', 4, 'older'), row('2', 1, 'only')]);
  table.merge([row('3', 7)]);
  assert.deepEqual(
    table.rows().map(([, totals, flow]) => [totals[Column.lastSeen], totals[Column.drops], flow]),
    [
      [5, 2, 'newest'],
      [9, 2, 'only'],
      [7, 3, 'new'],
    ],
  );
});

test("the clients of this cluster have no common limit, also beside another cluster's", () => {
  const table = new EdgeTable(20);
  admit(table, 1, () => ({ client: endIn(end('far'), 'east') }));
  assert.equal(admit(table, 10, (at) => ({ client: end(at) })).at(-1), '9 b 80 why');
});
