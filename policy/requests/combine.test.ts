/** The filter of a port for which several items allow requests. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { DeniedName, PortRule } from '../rule.ts';
import { type Grant, intersectFilters, uniteGrants, withDenials, withSecrets } from './combine.ts';
import type { RequestFilter } from './filter.ts';
import { portRequestKind, usedRequestKinds } from './kinds.ts';
import { hasRequestRules, splitPortRule } from './port-rule.ts';

const GET = { method: 'GET' };
const LOGGED = { headerMatches: [{ name: 'a', mismatch: 'LOG' as const }] };
const [HTTP, KAFKA, NAMED] = [
  { rules: { http: [GET] } },
  { rules: { kafka: [{}] } },
  { serverNames: ['n.io'] },
];
const SECRET = { secret: { name: 's' } };

/** An item is its rule on port 443, or undefined for none, and its DNS names. */
function unite(...items: [Omit<PortRule, 'ports'> | undefined, ...string[]][]): RequestFilter | undefined {
  const ports = [{ port: '443', protocol: 'TCP' as const }];
  return uniteGrants(
    items.map(([fields, ...names], at): Grant => {
      const [requests] = fields === undefined ? [] : splitPortRule({ ports, ...fields }, names);
      return { rule: at + 1, requests, names };
    }),
  );
}

const matchesOf = (filter: RequestFilter | undefined): unknown[] | undefined =>
  filter && [filter.kind, ...filter.layers.flat().map(({ match }) => match)];

test('plain HTTP wins over Kafka, and that over server names', () => {
  assert.deepEqual(matchesOf(unite([NAMED], [KAFKA], [HTTP])), ['http', GET]);
  assert.deepEqual(matchesOf(unite([NAMED], [KAFKA])), ['kafka', {}]);
  assert.deepEqual(unite([NAMED], [{ ...NAMED, otherProtocols: true }])?.layers, [
    [
      { rule: 1, match: 'n.io', isTlsOnly: true },
      { rule: 2, match: 'n.io' },
    ],
  ]);
});

test('an item without rules lifts those of others, but not their actions on headers or their TLS', () => {
  assert.equal(unite([HTTP], [undefined]), undefined);
  assert.deepEqual(matchesOf(unite([{ rules: { http: [GET, LOGGED] } }], [undefined])), ['http', LOGGED, {}]);
  const ofOrigin = { kind: 'http', originatingTLS: SECRET.secret };
  assert.deepEqual(unite([{ originatingTLS: SECRET }]), { ...ofOrigin, layers: [[{ rule: 1, match: {} }]] });
  assert.deepEqual(unite([{ ...HTTP, originatingTLS: SECRET }], [undefined]), {
    ...ofOrigin,
    layers: [[{ rule: 2, match: {} }]],
  });
});

test('beside an opened name, other items count only for their own names', () => {
  assert.deepEqual(
    matchesOf(
      unite(
        [HTTP, 'a.io'],
        [undefined, 'b.io'],
        [NAMED],
        [HTTP],
        [{ serverNames: ['o.io'], originatingTLS: SECRET }],
      ),
    ),
    ['tls', 'a.io', 'b.io', 'n.io'],
  );
  assert.equal(unite([HTTP, 'a.io'], [undefined]), undefined);
  assert.deepEqual(matchesOf(unite([HTTP, 'a.io'], [{ terminatingTLS: SECRET }, 'b.io'], [undefined])), [
    'tls',
    'b.io',
    '',
  ]);
});

test('a certificate without HTTP rules allows every request inside TLS', () => {
  assert.deepEqual(unite([{ terminatingTLS: SECRET, ...NAMED }])?.layers, [
    [
      {
        rule: 1,
        match: 'n.io',
        inside: { http: [{}], isResolved: false, hasOrigin: false, terminatingTLS: SECRET.secret },
      },
    ],
  ]);
});

test('layers of different kinds allow nothing, and only TLS gets secrets', () => {
  const [tls, kafka] = [unite([NAMED])!, unite([KAFKA])!];
  assert.deepEqual(intersectFilters([tls, kafka]), { kind: 'kafka', layers: [[]] });
  assert.deepEqual(intersectFilters([tls, tls]), { kind: 'tls', layers: [...tls.layers, ...tls.layers] });
  assert.deepEqual(
    [tls, kafka].map((filter) => withSecrets(filter, { secrets: ['s'] })),
    [{ ...tls, secrets: ['s'] }, kafka],
  );
});

test('each kind of clause remembers that its grant only learns', () => {
  const ports = [{ port: '443', protocol: 'TCP' as const }];
  const learns = (fields: object, isLearning?: true): boolean[] | undefined => {
    const [requests] = splitPortRule({ ports, ...fields }, ['a.io']);
    const filter = uniteGrants([{ rule: 1, requests, names: ['a.io'], isLearning }]);
    return filter?.layers.flat().map((clause) => 'isLearning' in clause);
  };
  assert.deepEqual([learns(HTTP, true), learns(NAMED, true)], [[true], [true]]);
});

test('an intersection originates TLS if any of its filters does', () => {
  const filters = [unite([HTTP])!, unite([{ ...HTTP, originatingTLS: SECRET }])!];
  assert.deepEqual(intersectFilters(filters), {
    ...filters[1],
    layers: filters.flatMap((filter): unknown[] => filter.layers),
  });
});

const ELSEWHERE: DeniedName = { text: '', name: 'a.io', method: 'PUT' };
const AT_SERVER: DeniedName = { ...ELSEWHERE, anyHost: true };
const denials = (...sites: DeniedName[]) => sites.map((match) => ({ rule: 9, match }));

test("a network's rules allow nothing if their proxy cannot enforce the client's denials", () => {
  const isClosed = (kind: 'http' | 'kafka' | 'tls', port: number, limits: number, ...sites: DeniedName[]) => {
    const filter = { ...unite([{ http: HTTP, kafka: KAFKA, tls: NAMED }[kind]])!, limits };
    return withDenials(filter, denials(...sites), port)?.layers[0]?.length === 0;
  };
  assert.ok(isClosed('kafka', 9092, 1, ELSEWHERE));
  assert.ok(isClosed('http', 443, 1, ELSEWHERE, AT_SERVER));
  assert.ok(!isClosed('http', 443, 0, AT_SERVER));
  assert.ok(!isClosed('http', 443, 1, ELSEWHERE));
  assert.ok(!isClosed('http', 80, 1, AT_SERVER));
  assert.ok(!isClosed('tls', 443, 1, AT_SERVER));
});

test("the client's own rules for Kafka get no denials at another server", () => {
  const kafka = unite([KAFKA]);
  assert.equal(withDenials(kafka, denials(ELSEWHERE), 9092), kafka);
});

test('a denial applies to any host of its server only for operations, or to refuse other protocols', () => {
  const anyHost = (filter: RequestFilter | undefined, port: number, site = AT_SERVER): unknown =>
    withDenials(filter, denials(site), port)?.denied?.[0]?.match.anyHost;
  const body = { kind: 'mcp' as const, operations: [] };
  assert.deepEqual([anyHost(undefined, 443), anyHost(undefined, 80, { ...AT_SERVER, body })], [true, true]);
  assert.deepEqual([anyHost(unite([NAMED]), 443), anyHost(undefined, 80)], [undefined, undefined]);
  assert.deepEqual(withDenials(undefined, denials(ELSEWHERE), 443)?.denied, denials(ELSEWHERE));
});

test('a port rule has the kind of its first rules, and only a list with entries restricts', () => {
  const rules = [
    HTTP,
    { rules: { http: [] } },
    { terminatingTLS: SECRET },
    KAFKA,
    NAMED,
    { serverNames: [] },
    {},
  ].map((fields): PortRule => ({ ports: [], ...fields }));
  assert.deepEqual(rules.map(portRequestKind), ['http', 'http', 'http', 'kafka', 'tls', 'tls', undefined]);
  assert.deepEqual(rules.map(hasRequestRules), [true, false, true, true, true, false, false]);
});

test('a secret of any rule needs the proxy for TLS', () => {
  const plain = { endpointSelector: {} };
  assert.deepEqual([...usedRequestKinds([plain])], []);
  assert.deepEqual(
    [...usedRequestKinds([plain, { ...plain, secret: { name: 'key', names: ['a.io'] } }])],
    ['tls'],
  );
});

test('HTTP rules for a name are intercepted on port 443 only, unless the rule has a certificate', () => {
  const ports = ['80', '443'].map((port) => ({ port, protocol: 'TCP' as const }));
  const partsOf = (rule: PortRule): unknown[] =>
    splitPortRule(rule, ['a.io']).map((part) => {
      const { isHttps, hasOrigin, serverNames } = part.intercepted?.[0]?.inside ?? {};
      return [part.ports.map(({ port }) => port).join(), isHttps, hasOrigin, serverNames];
    });
  assert.deepEqual(partsOf({ ports: ports.slice(1), ...HTTP, ...NAMED }), [['443', true, true, ['n.io']]]);
  assert.deepEqual(partsOf({ ports, ...HTTP })[1], ['80', undefined, undefined, undefined]);
  assert.deepEqual(partsOf({ ports, terminatingTLS: SECRET })[1], ['80', undefined, false, undefined]);
});
