import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { longTest } from '../../base/core/long.test-support.ts';
import { buildGraph } from './graph.ts';
import { measureEdges } from './measure.ts';
import { openLinks } from './open-links.ts';
import { allowed, container, denied, part, service, site } from './sample.test-support.ts';
import { countEvents } from './totals.ts';
import { Traffic } from './traffic.ts';

const app = { ...container('app'), ip: '10.0.0.2', node: 'one' };
const db = { ...container('db'), ip: '10.0.0.3', node: 'two' };
const ENDPOINTS = [app, db].map(
  ({ ip, labels, containerName, node }) =>
    ({ node, ipv4: ip, ipv6: '', containerName, identity: { labels } }) as api.Endpoint,
);

function drawn(traffic: Traffic, sinceMs = 0): string[] {
  const { edges } = buildGraph([], traffic.edges.values(), {
    sinceMs,
    search: '',
    project: '',
    onlyDenied: false,
  });
  return edges.map(
    ({ id, summary, isOpen }) =>
      `${id} ${summary.ports.join()} ${countEvents(summary.totals)}${isOpen ? ' open' : ''}`,
  );
}

function fromApp(ip: string, port: number, ...labels: string[]): api.OpenConnection {
  return { source: { ip: app.ip, labels: [] }, destination: { ip, labels }, protocol: 'TCP', port };
}

test("between two hosts, the server's verdict makes the edge", () => {
  for (const [verdict, edge] of [
    [denied, 'app db denied 80 0'],
    [allowed, 'app db allowed 80 0'],
  ] as const) {
    const traffic = new Traffic();
    traffic.add(allowed(app, db, { direction: 'egress' }));
    traffic.add(verdict(app, db, { node: 'two' }));
    assert.deepEqual(drawn(traffic), [edge]);
    assert.equal(traffic.rows.length, 2);
  }
});

test('an open connection has an edge at any chosen time, until it closes', () => {
  const traffic = new Traffic();
  const hidden = [fromApp('10.0.0.9', 80), fromApp('192.0.2.53', 53, 'reserved:world')];
  const open = [fromApp(db.ip, 5432), fromApp('10.0.0.1', 22, 'reserved:host'), ...hidden];
  traffic.setOpen(openLinks(open, ENDPOINTS, 'one'));
  assert.deepEqual(drawn(traffic, Infinity), [
    'app db allowed 5432 0 open',
    'app host:one allowed 22 0 open',
  ]);
  traffic.setOpen([]);
  assert.deepEqual(drawn(traffic), []);
});

test('an open connection joins the edge of its flow, with its name and verdict', () => {
  const traffic = new Traffic();
  traffic.add(allowed(app, { ...site('192.0.2.1'), dnsNames: ['a.test'] }));
  traffic.add(denied(app, db, { verdict: 'audited' }));
  traffic.setOpen(
    openLinks([fromApp('192.0.2.1', 80, 'reserved:world'), fromApp(db.ip, 80)], ENDPOINTS, 'one'),
  );
  assert.deepEqual(drawn(traffic), ['app db audited 80 0 open', 'app outside:a.test allowed 80 0 open']);
});

const minute = (...edges: api.Edge[]): api.History => ({
  edges,
  hosts: [{ node: 'one', seconds: 60, reason: 'asked' }],
  unavailable: [],
});

test('flows join the edges of the history, and add nothing to their numbers', () => {
  const traffic = new Traffic();
  const client = { kind: 'service', project: 'shop', name: 'web' } as const;
  traffic.setTotals([part({ client, connections: 10, requests: 10 })]);
  for (let at = 0; at < 50; at++) traffic.add(allowed(service('shop', 'web'), container('db')));
  assert.deepEqual(drawn(traffic), ['shop/web db allowed 80 10']);
});

test('a denial of the history has its flow without any live one, and allowed queries are hidden', () => {
  const traffic = new Traffic();
  const flow = denied(app, site('192.0.2.53'), { dnsName: 'a.test' });
  const query = { server: { kind: 'outside', name: 'a.test' }, protocol: 'UDP', port: 53 } as const;
  traffic.setTotals([part({ ...query, verdict: 'denied', drops: 1, flows: [flow] }), part(query)]);
  assert.deepEqual(drawn(traffic, Infinity), ['app outside:a.test denied DNS 1']);
  assert.deepEqual(
    [...traffic.edges.values()].flatMap(({ cases }) => [...cases.values()]),
    [flow],
  );
  traffic.setTotals([]);
  assert.equal(traffic.edges.size, 0);
});

test('an edge of the last minute stays until the next totals come', () => {
  const traffic = new Traffic();
  traffic.setTotals([part({ connections: 100 })]);
  traffic.setRecent(minute(part({ connections: 6 }), part({ port: 81, connections: 2 })));
  traffic.setRecent(minute());
  assert.deepEqual(drawn(traffic), ['app db allowed 80,81 102']);
});

test('a search finds each of the 500 sites of a client, until the history no longer has it', () => {
  const traffic = new Traffic();
  const found = (search: string): string[] =>
    buildGraph([], traffic.edges.values(), { sinceMs: 0, search, project: '', onlyDenied: false }).edges.map(
      ({ id }) => id,
    );
  for (const prefix of ['a', 'b'])
    traffic.setTotals(
      Array.from({ length: 500 }, (_, at) =>
        part({ server: { kind: 'outside', name: `${prefix}${at}.test` }, sentBytes: at }),
      ),
    );
  assert.equal(traffic.edges.size, 500);
  assert.deepEqual([found('b0.test'), found('a0.test')], [['app outside:b0.test allowed'], []]);
});

longTest('a client that scans addresses leaves a limited number of edges and rows', () => {
  const traffic = new Traffic();
  for (let at = 0; at < 11_001; at++) traffic.add(allowed(app, site(`10.9.${at >> 8}.${at & 255}`)));
  assert.deepEqual([traffic.edges.size, traffic.connections.list().length], [3000, 10_000]);
});

test('a failing port is the first one of its edge', () => {
  const traffic = new Traffic();
  traffic.setTotals([part({ port: 80, connections: 3 }), part({ port: 82, refused: 1 })]);
  assert.deepEqual(traffic.edges.get('app db allowed')!.summary.ports, ['82', '80']);
});

test('an edge fails if one of its ports has many errors, or mostly refused or unanswered connections', () => {
  const troubleOf = (totals: Partial<api.Edge>, recent: Partial<api.Edge> = {}): string | undefined => {
    const traffic = new Traffic();
    traffic.setTotals([part({ port: 81, connections: 1000, requests: 1000 }), part(totals)]);
    traffic.setRecent(minute(part(recent)));
    return traffic.edges.get('app db allowed')!.summary.trouble;
  };
  assert.equal(troubleOf({ requests: 9, errors: 3 }), '33% errors');
  assert.equal(troubleOf({ connections: 1, refused: 2 }), 'refused');
  assert.equal(troubleOf({ protocol: 'UDP', unanswered: 9 }), undefined);
  assert.equal(troubleOf({ connections: 900, unanswered: 3 }, { unanswered: 3 }), 'unanswered');
  assert.equal(troubleOf({ connections: 9, refused: 1, requests: 100, errors: 5 }), undefined);
});

test('a line shows its activity, or its bytes in both directions', () => {
  const traffic = new Traffic();
  traffic.setTotals([part({ connections: 1, sentBytes: 2.5e6, receivedBytes: 999_600_000 })]);
  traffic.setRecent(minute(part({ sentBytes: 600, receivedBytes: 120_000 })));
  assert.deepEqual(
    ['', 'throughput', 'bytes'].map((measure) => measureEdges([...traffic.edges.values()], 60, measure).text),
    ['2.0 kB/s', '↑10 B/s ↓2.0 kB/s', '↑2.5 MB ↓1.0 GB'],
  );
});

test('open connections of another host have edges, also if its addresses exist on this one', () => {
  const twin = { ...ENDPOINTS[0]!, containerName: 'twin', identity: container('twin'), node: 'two' };
  const endpoints = [twin as unknown as api.Endpoint, ...ENDPOINTS];
  const traffic = new Traffic();
  const open = [fromApp('10.0.0.1', 22, 'reserved:host')];
  traffic.setOpen(['one', 'two'].flatMap((node) => openLinks(open, endpoints, node)));
  assert.deepEqual(drawn(traffic), ['app host:one allowed 22 0 open', 'twin host:two allowed 22 0 open']);
});

test('flows of another host join its edge, also those that came before its name', () => {
  const traffic = new Traffic();
  const flow = allowed({ ...site('192.0.2.2'), labels: ['reserved:remote-node'] }, container('db'));
  traffic.setTotals([part({ client: { kind: 'host', name: 'two' }, connections: 2 })]);
  traffic.add(flow);
  traffic.setHosts([{ name: 'two', address: '192.0.2.2' }]);
  traffic.add(flow);
  assert.deepEqual(drawn(traffic), ['host:two db allowed 80 2']);
  assert.equal(traffic.edges.get('host:two db allowed')?.rows.length, 2);
});
