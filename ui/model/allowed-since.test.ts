import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { allowed, at, container, denied, part, site } from './sample.test-support.ts';
import { traceDenial, traceRequest } from './trace-request.ts';
import { Traffic } from './traffic.ts';

const [app, db, resolver] = [container('app'), container('db'), { ...site('192.0.2.53'), port: 53 }];
const get = (path: string, policyRevision = 1): Partial<api.Flow> => ({
  type: 'l7',
  request: { kind: 'http', method: 'GET', path, host: 'db' },
  policyRevision,
});
const refused = denied(app, resolver, { dnsName: 'a.test', direction: 'egress' });
const answer = (query: string): api.Flow =>
  allowed(app, resolver, {
    type: 'dns',
    direction: 'egress',
    dns: { query, type: 'A', addresses: ['192.0.2.1'] },
  });

/** Adds the flows, one each second. */
function after(...flows: api.Flow[]): Traffic {
  const traffic = new Traffic();
  for (const [second, flow] of flows.entries()) traffic.add({ ...flow, ...at(second) });
  return traffic;
}

const isLifted = (...flows: api.Flow[]): boolean =>
  after(...flows).allowedSince.proof(flows[0]!) !== undefined;

test('a denial is allowed once the same connection, request or lookup has passed', () => {
  assert.ok(isLifted(denied(app, db), allowed(app, db)));
  assert.ok(isLifted(denied(app, db, { direction: 'egress' }), allowed(app, db)));
  assert.ok(isLifted(denied(app, db, get('/a')), allowed(app, db, get('/a', 2))));
  assert.ok(isLifted(refused, answer('a.test')));
});

test('a denial stays if what has passed differs from it, or was denied again', () => {
  const named = (ip: string): api.FlowPeer => ({ ...site(ip), dnsNames: ['a.test'] });
  const audited = { verdict: 'audited', reason: '', rule: 0, ruleLabels: [] } satisfies api.FlowDecision;
  const cases: Record<string, api.Flow[]> = {
    port: [denied(app, db), allowed(app, { ...db, port: 81 })],
    protocol: [denied(app, db), allowed(app, db, { protocol: 'UDP' })],
    reverse: [denied(app, db), allowed(db, app)],
    'only egress': [denied(app, db), allowed(app, db, { direction: 'egress' })],
    "only the client's host": [
      denied(app, db, { direction: 'egress' }),
      allowed(app, { ...db, node: 'two' }),
    ],
    'only to the proxy': [denied(app, db), allowed(app, db, { proxied: true })],
    'audit mode': [denied(app, db), allowed(app, db, { egress: audited })],
    request: [denied(app, db, get('/a')), allowed(app, db), allowed(app, db, get('/b', 2))],
    'same rules': [denied(app, db, get('/a')), allowed(app, db, get('/a'))],
    'outside client': [denied(site('192.0.2.1'), db), allowed(site('192.0.2.2'), db)],
    address: [denied(app, named('192.0.2.1'), { reasonCode: 181 }), allowed(app, named('192.0.2.2'))],
    name: [refused, answer('b.test')],
    'audited lookup': [{ ...refused, verdict: 'audited' }, answer('a.test')],
    'no policy': [denied(app, db, { reasonCode: 213 }), allowed(app, db)],
    again: [denied(app, db), allowed(app, db), denied(app, db)],
  };
  for (const [name, flows] of Object.entries(cases)) assert.equal(isLifted(...flows), false, name);
});

test('an edge is lifted only if all its ports are allowed, also those of the history', () => {
  const other = { ...db, port: 81 };
  const traffic = after(denied(app, db), denied(app, other), allowed(app, db));
  const edge = traffic.edges.get('app db denied')!;
  assert.equal(edge.standing, 'denied');
  traffic.add(allowed(app, other, at(9)));
  assert.equal(edge.standing, 'lifted');
  traffic.setTotals([part({ verdict: 'denied', port: 82 })]);
  assert.equal(edge.standing, 'denied');
  traffic.setTotals([part({ verdict: 'denied', flows: [denied(app, db, at(20))] })]);
  assert.equal(edge.standing, 'denied');
});

test('a trace lifts a denial, but never again after traffic has contradicted it', () => {
  const flow = denied(app, db);
  const { allowedSince } = after(flow);
  const traced = (verdict: api.TraceResult['verdict'], second: number): string | undefined => {
    allowedSince.addTrace(flow, verdict, Date.parse(at(second).time));
    return allowedSince.proof(flow)?.by;
  };
  assert.deepEqual(
    [traced('redirected', 1), traced('allowed', 2), traced('denied', 3), traced('allowed', 4)],
    [undefined, 'trace', undefined, 'trace'],
  );
  allowedSince.add({ ...flow, ...at(5) });
  assert.equal(traced('allowed', 6), undefined);
  allowedSince.add(allowed(app, db, at(7)));
  assert.deepEqual([traced('allowed', 8), traced('denied', 9)], ['traffic', undefined]);
});

test('a change of the rules ends a proof, until a trace has confirmed it', () => {
  const flow = denied(app, db, { policyRevision: 1 });
  const traffic = after(flow, allowed(app, db, { policyRevision: 2 }));
  const { allowedSince } = traffic;
  const state = (): unknown[] => [allowedSince.proof(flow)?.by, traffic.untraced().length];
  allowedSince.setRevision(2);
  assert.equal(allowedSince.proof(flow)?.by, 'traffic');
  allowedSince.setRevision(3);
  assert.deepEqual(state(), [undefined, 1]);
  allowedSince.addTrace(flow, 'allowed', Date.parse(at(5).time));
  assert.deepEqual(state(), ['trace', 0]);
  allowedSince.setRevision(4);
  assert.deepEqual(state(), [undefined, 1]);
});

test('a trace has the containers, port and request of a denial, and is omitted if a part is not known', () => {
  assert.deepEqual(traceRequest(denied(app, db, get('/a'))), {
    source: { endpoint: 'container-name:app' },
    destination: { endpoint: 'container-name:db' },
    dports: [{ port: 80, protocol: 'TCP' }],
    request: { method: 'GET', path: '/a', host: 'db' },
  });
  const unknown = [
    denied(app, db, get('/a?q')),
    denied({ ...site('10.0.0.1'), hidden: true }, db),
    denied(app, { ...db, cluster: 'us' }),
    allowed(app, db),
  ];
  for (const flow of unknown) assert.equal(traceRequest(flow), undefined);
});

test('a trace allows a lookup only by a rule for its name', async () => {
  const verdictIf = (names: RegExp): Promise<string | undefined> =>
    traceDenial(refused, async ({ destination }) => ({
      verdict: names.test(String(destination.labels)) ? 'allowed' : 'denied',
    }));
  assert.deepEqual(await Promise.all([/^fqdn:a\.test$/, /./, /b\.test/].map(verdictIf)), [
    'allowed',
    undefined,
    'denied',
  ]);
});

test('a connection to a site that now goes to the proxy is allowed if the proxy passes its name', async () => {
  const server = { ...site('192.0.2.1'), port: 443, dnsNames: ['a.test'] };
  const [drop, proxied] = [
    denied(app, server, { direction: 'egress' }),
    allowed(app, server, { proxied: true }),
  ];
  const handshake = { type: 'l7', request: { kind: 'tls', serverName: 'a.test' } } as const;
  assert.ok(isLifted(drop, proxied, allowed(app, server, handshake)));
  assert.ok(!isLifted(drop, proxied, denied(app, server, handshake)));
  assert.ok(!isLifted(drop, proxied, allowed({ ...app, port: 9 }, server, handshake)));
  const verdict = await traceDenial(drop, async ({ request }) => ({
    verdict: request?.serverName === 'a.test' ? 'allowed' : 'redirected',
  }));
  assert.equal(verdict, 'allowed');
});
