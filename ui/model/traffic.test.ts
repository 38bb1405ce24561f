import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/index.ts';
import { graphOf } from './graph.ts';
import { openLinks } from './open-links.ts';
import { allowed, container, denied, site } from './sample.test-support.ts';
import { Traffic } from './traffic.ts';

const app = { ...container('app'), ip: '10.0.0.2', node: 'one' };
const db = { ...container('db'), ip: '10.0.0.3', node: 'two' };
const ENDPOINTS = [app, db].map(
  ({ ip, labels, containerName, node }) =>
    ({ node, ipv4: ip, ipv6: '', containerName, identity: { labels } }) as api.Endpoint,
);

function drawn(traffic: Traffic, sinceMs = 0): string[] {
  const { edges } = graphOf([], traffic.edges.values(), {
    sinceMs,
    search: '',
    project: '',
    onlyDenied: false,
  });
  return edges.map(
    ({ id, ports, count, isOpen }) => `${id} ${ports.join()} ${count}${isOpen ? ' open' : ''}`,
  );
}

function fromApp(ip: string, port: number, ...labels: string[]): api.OpenConnection {
  return { source: { ip: app.ip, labels: [] }, destination: { ip, labels }, protocol: 'TCP', port };
}

test("between two hosts, the server's verdict makes the edge", () => {
  for (const [verdict, edge] of [
    [denied, 'app db denied 80 1'],
    [allowed, 'app db allowed 80 1'],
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
  assert.deepEqual(drawn(traffic), ['app db audited 80 1 open', 'app outside:a.test allowed 80 1 open']);
});

function request(status: number, change: Partial<api.Flow> = {}, latencyMs = 1): api.Flow {
  const get = { kind: 'http', method: 'GET', path: '/', host: 'db', status, latencyMs } as const;
  return allowed(app, db, { type: 'l7', request: get, ...change });
}

test('ten requests count as ten, on any number of connections and whichever hosts report them', () => {
  for (const connections of [1, 10])
    for (const nodes of [['one'], ['two'], ['one', 'two']]) {
      const traffic = new Traffic();
      for (let at = 0; at < 10; at++) {
        if (at < connections) for (const node of ['one', 'two']) traffic.add(allowed(app, db, { node }));
        for (const node of nodes) traffic.add(request(200, { node }));
      }
      assert.deepEqual(drawn(traffic), ['app db allowed 80 10'], `${connections} ${nodes.join()}`);
    }
});

test('what both hosts audit counts once, and a request that the server denies is not allowed', () => {
  const traffic = new Traffic();
  for (const node of ['one', 'two']) traffic.add(allowed(app, db, { node, verdict: 'audited' }));
  traffic.add(request(403));
  traffic.add(request(403, { node: 'two', verdict: 'denied' }));
  assert.deepEqual(drawn(traffic), ['app db audited 80 1', 'app db denied 80 1']);
});

test('an edge knows the errors and latency of its newest answers', () => {
  const traffic = new Traffic();
  for (const [at, status] of [200, 404, 500].entries())
    for (const node of ['one', 'two']) traffic.add(request(status, { node }, at + 1));
  const [edge] = traffic.edges.values();
  assert.deepEqual(edge!.answers(0), { count: 3, errors: 1, medianMs: 2, slowMs: 3 });
  assert.equal(edge!.answers(Infinity), undefined);
  for (let at = 0; at < 100; at++) traffic.add(request(200, { node: 'two' }));
  assert.equal(edge!.answers(0)?.errors, 0);
});

test('open connections of another host have edges, also if its addresses exist on this one', () => {
  const twin = { ...ENDPOINTS[0]!, containerName: 'twin', identity: container('twin'), node: 'two' };
  const endpoints = [twin as unknown as api.Endpoint, ...ENDPOINTS];
  const traffic = new Traffic();
  const open = [fromApp('10.0.0.1', 22, 'reserved:host')];
  traffic.setOpen(['one', 'two'].flatMap((node) => openLinks(open, endpoints, node)));
  assert.deepEqual(drawn(traffic), ['app host:one allowed 22 0 open', 'twin host:two allowed 22 0 open']);
});
