import assert from 'node:assert/strict';
import test from 'node:test';
import { correctedRules, correctionWarning, MEANING } from './corrections.ts';

test('warns about a rule for kube-dns that a released version has stored', () => {
  const toPorts = [{ ports: [{ port: '53', protocol: 'UDP' as const }] }];
  const rules = ['resolver', 'kube-dns'].map((app) => ({
    endpointSelector: {},
    egress: [{ toEndpoints: [{ matchLabels: { 'k8s-app': app } }], toPorts }],
  }));
  assert.match(
    correctionWarning(rules, new Set(correctedRules(rules))) ?? '',
    /^rule 2 may match more.*kube-dns/,
  );
  assert.deepEqual(correctedRules(rules, MEANING), []);
});
