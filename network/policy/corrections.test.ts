import assert from 'node:assert/strict';
import test from 'node:test';
import type { Rule } from '../../policy/index.ts';
import { correctedRules, correctionWarning, MEANING } from './corrections.ts';

test('warns about a rule for kube-dns that a released version has stored', () => {
  const toPorts = [{ ports: [{ port: '53', protocol: 'UDP' as const }] }];
  const rules = ['resolver', 'kube-dns'].map((app) => ({
    endpointSelector: {},
    egress: [{ toEndpoints: [{ matchLabels: { 'k8s-app': app } }], toPorts }],
  }));
  assert.match(correctionWarning(rules, correctedRules(rules)) ?? '', /^rule 2 may match more.*kube-dns/);
  assert.equal(correctedRules(rules, 1).size, 0);
});

test('warns about stored rules on requests that allow less than in a5d2c4af', () => {
  const paths = [
    '/a',
    '/public/.*',
    String.raw`/a\.b/\d+(\?.*)?`,
    '/q.*foo=bar.*',
    '/q/.+',
    '/t/[^/]+',
    String.raw`/[\w%]+`,
  ];
  const rules = [
    ...paths.map((path) => ({ rules: { http: [{ path }] } })),
    { serverNames: ['a.test'] },
    { rules: { kafka: [{ role: 'produce' as const }] } },
    { rules: { kafka: [{ role: 'consume' as const }] } },
  ].map((each) => ({ endpointSelector: {}, ingress: [{ toPorts: [{ ports: [], ...each }] }] }));
  assert.match(
    correctionWarning(rules, correctedRules(rules, 1)) ?? '',
    /^rules 4, 5, 6, 7 may deny more.*%2F; rule 8 .*only TLS; rule 9 .*role consume/,
  );
  assert.equal(correctedRules(rules, MEANING).size, 0);
});

const REQUIRES = [{ matchLabels: { env: 'prod' } }];
const toPorts = [{ ports: [{ port: '80', protocol: 'TCP' as const }] }];

/** Whether the first rule has another meaning beside the second. */
function isCorrected(first: Partial<Rule>, second: Partial<Rule> = {}): boolean {
  const rules = [first, second].map((rule) => ({ endpointSelector: {}, ...rule }));
  return correctedRules(rules).has(rules[0]!);
}

test('a requirement is corrected only beside an item of its direction that has no selector', () => {
  const cases: [NonNullable<Rule['ingress']>, boolean][] = [
    [[{ fromEndpoints: [{}] }, { fromEntities: ['none', 'world'] }], true],
    [[{ fromCIDR: ['10.0.0.0/8'] }], true],
    [[{ toPorts }], true],
    [[{ fromEntities: ['none'], toPorts }], false],
    [[{ fromEndpoints: [{}], toPorts }], false],
    [[{}], false],
  ];
  for (const [ingress, expected] of cases)
    assert.equal(
      isCorrected({ ingress: [{ fromRequires: REQUIRES }] }, { ingress }),
      expected,
      JSON.stringify(ingress),
    );
  assert.equal(isCorrected({ egress: [{ toRequires: REQUIRES }] }, { egress: [{ toPorts }] }), true);
  assert.equal(isCorrected({ egress: [{ toRequires: REQUIRES }] }, { ingress: [{ toPorts }] }), false);
  assert.equal(isCorrected({ ingress: [{ toPorts }] }), false);
});

test('a requirement is corrected only if a container can be selected by both rules', () => {
  const first = { endpointSelector: { matchLabels: { app: 'web', 'weir:network': 'front' } } };
  const beside = (matchLabels: Record<string, string>): boolean =>
    isCorrected(
      { ...first, ingress: [{ fromRequires: REQUIRES }] },
      { endpointSelector: { matchLabels }, ingress: [{ toPorts }] },
    );
  assert.deepEqual(
    [beside({ app: 'web' }), beside({ 'weir:network': 'back' }), beside({ app: 'db' })],
    [true, true, false],
  );
});

test('one corrected item, port or request among others is enough for a warning', () => {
  const ports = [
    { rules: { http: [{ path: '/a' }, { path: String.raw`/a/.*\?x=1` }] } },
    { rules: { kafka: [{ role: 'consume' as const }, { role: 'produce' as const }] } },
    { serverNames: ['a.test'] },
  ];
  for (const each of ports)
    assert.ok(
      isCorrected({ egress: [{ toPorts: [...toPorts, { ports: [], ...each }] }] }),
      JSON.stringify(each),
    );
  const inspected = { ports: [], serverNames: ['a.test'], rules: { http: [{}] } };
  assert.equal(isCorrected({ egress: [{ toPorts: [inspected] }] }), false);
  const dns = [{ ports: [{ port: '53', protocol: 'UDP' as const }] }];
  const toEndpoints = [{ matchLabels: { 'k8s-app': 'kube-dns' } }];
  assert.ok(isCorrected({ egress: [{ toPorts }, { toEndpoints, toPorts: dns }] }));
});

test('the warning lists ten rules at most, and ends when they are gone', () => {
  const rules = Array.from({ length: 11 }, () => ({
    endpointSelector: {},
    egress: [{ toPorts: [{ ports: [], serverNames: ['a.test'] }] }],
  }));
  const corrected = correctedRules(rules);
  assert.match(correctionWarning(rules, corrected) ?? '', /^rules 1, .*, 10 and more may deny/);
  assert.match(correctionWarning(rules.slice(1), corrected) ?? '', /^rules 1, .*, 10 may deny/);
  assert.equal(correctionWarning([], corrected), undefined);
});
