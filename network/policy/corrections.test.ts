import assert from 'node:assert/strict';
import test from 'node:test';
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
