import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { rowDetail, serverText } from './connection-rows.ts';
import { rowFilter } from './row-filter.ts';
import { allowed, at, container, denied, site } from './sample.test-support.ts';
import { Traffic } from './traffic.ts';

const app = (port: number): api.FlowPeer => ({ ...container('app'), port });
const [db, resolver] = [container('db'), { ...site('192.0.2.53'), port: 53 }];
const server = { ...site('192.0.2.1'), dnsNames: ['a.test'] };
const get = (path: string): Partial<api.Flow> => ({
  type: 'l7',
  reason: 'L7',
  request: { kind: 'http', method: 'GET', path, host: 'db' },
});

/** Returns the flows of a query: the connection to the DNS server, and the answer. */
const lookup = (port: number, query: string, type = 'A'): api.Flow[] => [
  allowed(app(port), resolver, { protocol: 'UDP' }),
  allowed(app(port), resolver, { protocol: 'UDP', type: 'dns', dns: { query, type, addresses: [] } }),
];

function rows(flows: api.Flow[], filter = {}): string[] {
  const traffic = new Traffic();
  for (const flow of flows) traffic.add(flow);
  return traffic.connections
    .list()
    .filter(rowFilter(filter))
    .reverse()
    .map((row) => `${row.parts.length} ${row.lead.outcome} ${serverText(row)}: ${rowDetail(row)}`);
}

test('a connection is one row with its lookups and requests, also if an answer comes late', () => {
  const flows = [
    ...lookup(1, 'a.test'),
    allowed(app(3), server),
    ...lookup(2, 'a.test', 'AAAA'),
    ...['/a', '/b'].map((path) => allowed(app(3), server, get(path))),
  ];
  const row = ['7 allowed a.test: GET /a · 2 requests · with lookup'];
  for (const filter of [{}, { search: '/b' }, { type: 'dns' }]) assert.deepEqual(rows(flows, filter), row);
  assert.deepEqual(rows(flows, { port: '53' }), []);
});

test("the lookup of a container joins the connection to its answer's address", () => {
  const dns = { query: 'db', type: 'A', addresses: [db.ip] };
  const flows = [
    allowed(app(1), resolver, { protocol: 'UDP', type: 'dns', dns }),
    ...lookup(2, 'db', 'AAAA'),
    allowed(app(3), db),
  ];
  assert.deepEqual(rows(flows), ['4 allowed db: with lookup']);
});

test('a lookup keeps its row if it is denied, old, or for another name or client', () => {
  const refused = [1, 2].map((port) => denied(app(port), resolver, { dnsName: 'a.test' }));
  assert.deepEqual(rows([...refused, allowed(app(3), server)]), [
    '2 denied a.test: a.test · Policy denied · 2 drops',
    '1 allowed a.test: ',
  ]);
  assert.equal(rows([...lookup(1, 'a.test'), allowed(app(3), server, at(30))]).length, 2);
  assert.equal(rows([...lookup(1, 'b.test'), allowed(app(3), server)]).length, 2);
  assert.equal(rows([...lookup(1, 'a.test'), allowed(container('other'), server)]).length, 2);
});

test('the queries of one socket for different names have their own rows', () => {
  assert.deepEqual(rows([...lookup(1, 'a.test'), lookup(1, 'b.test')[1]!]), [
    '2 allowed a.test: A a.test',
    '1 allowed b.test: A b.test',
  ]);
});

test('the verdicts of two hosts are one row with the stricter one, and a retry that passes is a new row', () => {
  const drop = denied(app(1), db, { node: 'two' });
  const flows = [
    allowed(app(1), db, { direction: 'egress' }),
    drop,
    drop,
    allowed(app(1), db, { node: 'two' }),
  ];
  assert.deepEqual(rows(flows), ['3 denied db: Policy denied · 2 drops', '1 allowed db: ']);
});

test('a denied request is not hidden among the other requests of its connection', () => {
  const flows = [
    allowed(app(1), db),
    allowed(app(1), db, get('/')),
    ...['/a', '/b'].map((path) => denied(app(1), db, get(path))),
  ];
  assert.deepEqual(rows(flows), [
    '2 allowed db: GET /',
    '1 denied db: GET /a · L7',
    '1 denied db: GET /b · L7',
  ]);
});

test('a connection with many requests continues in a new row', () => {
  const flows = Array.from({ length: 60 }, () => allowed(app(1), db, get('/')));
  assert.deepEqual(rows(flows), ['50 allowed db: GET / · 50 requests', '10 allowed db: GET / · 10 requests']);
});
