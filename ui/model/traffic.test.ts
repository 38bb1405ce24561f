import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/index.ts';
import { graphOf } from './graph.ts';
import { type OpenConnection, openLinks } from './open-links.ts';
import { allowed, container, denied, site } from './sample.test-support.ts';
import { Traffic } from './traffic.ts';

const app = { ...container('app'), ip: '10.0.0.2', node: 'one' };
const db = { ...container('db'), ip: '10.0.0.3', node: 'two' };
const ENDPOINTS = [app, db].map(
  ({ ip, labels, containerName }) =>
    ({ ipv4: ip, ipv6: '', containerName, identity: { labels } }) as api.Endpoint,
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

function fromApp(ip: string, port: number, ...labels: string[]): OpenConnection {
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
