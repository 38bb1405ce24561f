import assert from 'node:assert/strict';
import test from 'node:test';
import type { Request } from '../requests/request.ts';
import { compile } from '../resolve/compile.ts';
import type { PortRule, Rule } from '../rule.ts';
import type { TraceQuery, TraceResult } from './query.ts';
import { trace } from './trace.ts';

function on(port: string, rules: Partial<PortRule>): { toPorts: PortRule[] } {
  return { toPorts: [{ ports: [{ port, protocol: 'TCP' }], ...rules }] };
}

const [web, client] = [{ matchLabels: { id: 'web' } }, { matchLabels: { id: 'client' } }];
const RULES: Rule[] = [
  { endpointSelector: web, ingress: [on('80', { rules: { http: [{ path: '/public/.*' }] } }), on('22', {})] },
  { endpointSelector: web, ingress: [on('80', { rules: { http: [{ headers: ['X-Token'] }] } })] },
  { endpointSelector: client, egress: [on('80', { rules: { http: [{ method: 'GET' }] } })] },
  { endpointSelector: web, ingress: [on('9092', { rules: { kafka: [{ role: 'produce', topic: 'a' }] } })] },
  { endpointSelector: web, ingress: [on('443', { serverNames: ['*.example.com'] })] },
];

function traceOf(port: number, request?: Request, more: Partial<TraceQuery> = {}): TraceResult {
  const query = {
    source: ['id=other'],
    destination: ['id=web'],
    dports: [{ port, protocol: 'ANY' as const }],
  };
  return trace(
    compile(RULES),
    { ...query, ...(request && { request }), ...more },
    { mode: 'default', groupOf: () => 0 },
  );
}

function http(method: string, path: string, ...names: string[]): Request {
  return { kind: 'http', method, path, host: '', headers: names.map((name) => [name, '1']) };
}

test('a connection with rules on requests is redirected, and the trace lists them', () => {
  const { verdict, reason, requestRules = [] } = traceOf(80);
  assert.equal(verdict, 'redirected');
  assert.match(reason, /rule 1 allows it \(L4-Only\), and a proxy checks its HTTP requests/);
  assert.deepEqual(
    requestRules.map(({ direction, port, rule, match }) => `${direction} ${port} ${rule} ${match}`),
    ['ingress 80 1 {"path":"/public/.*"}', 'ingress 80 2 {"headers":["X-Token"]}'],
  );
});

test('a request has the deciding rule of each side', () => {
  const decided = (request: Request): string[] => {
    const { verdict, matched } = traceOf(80, request, { source: ['id=client'] });
    return [verdict, ...matched.map((match) => `${match.direction} ${match.verdict} ${match.rule}`)];
  };
  assert.deepEqual(decided(http('GET', '/x', 'x-token')), ['allowed', 'egress allow 3', 'ingress allow 2']);
  assert.deepEqual(decided(http('PUT', '/public/a')), ['denied', 'egress deny 3', 'ingress allow 1']);
  assert.deepEqual(decided(http('GET', '/x')), ['denied', 'egress allow 3', 'ingress deny 1']);
});

test('the reason says why a request is allowed or denied', () => {
  const produce = (topic: string): Request => ({
    kind: 'kafka',
    apiKey: 0,
    apiVersion: 9,
    clientID: '',
    topics: [topic],
  });
  const cases: [number, Request, string, RegExp][] = [
    [80, http('GET', '/public/../x'), 'denied', /the path has a dot segment/],
    [80, produce('a'), 'denied', /rule 1 allows only HTTP requests/],
    [9092, produce('a'), 'allowed', /rule 4 allows produce a/],
    [9092, produce('b'), 'denied', /produce b is denied: rule 4 allows only other Kafka requests/],
    [443, { kind: 'tls', serverName: 'a.example.com' }, 'allowed', /rule 5 allows the server name/],
    [443, { kind: 'tls', serverName: '' }, 'denied', /without a server name/],
    [443, http('GET', '/x'), 'denied', /without a server name/],
    [443, produce('a'), 'denied', /rule 5 allows only TLS/],
    [22, http('GET', '/x'), 'allowed', /rule 1 allows it/],
    [23, http('GET', '/x'), 'denied', /no rule allows it/],
  ];
  for (const [port, request, verdict, reason] of cases) {
    assert.equal(traceOf(port, request).verdict, verdict, String(reason));
    assert.match(traceOf(port, request).reason, reason);
  }
});

test('a denied request passes in audit mode', () => {
  assert.equal(traceOf(80, http('GET', '/x'), { destinationAudited: true }).verdict, 'audited');
});

test('a request without a TCP port is refused', () => {
  for (const dports of [[], [{ port: 80, protocol: 'UDP' as const }]])
    assert.throws(() => traceOf(80, http('GET', '/'), { dports }), { code: 'TRACE_INVALID' });
});
