/** The filter of a port for which several items allow requests. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { PortRule } from '../rule.ts';
import { type Grant, intersectFilters, uniteGrants, withSecrets } from './combine.ts';
import type { RequestFilter } from './filter.ts';
import { splitPortRule } from './port-rule.ts';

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
