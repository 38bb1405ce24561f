import assert from 'node:assert/strict';
import test from 'node:test';
import { rejects } from './invalid-policy.test-support.ts';
import { parsePolicy } from './parse.ts';

const PORT = 'ports: [{port: "80"}]';
const forHosts = (fields: string): string => `[{nodeSelector: {}, ${fields}}]`;

test('a rule for hosts can be serialized and parsed again, also from a clusterwide policy', () => {
  const text = `{apiVersion: cilium.io/v2, kind: CiliumClusterwideNetworkPolicy, metadata: {name: edge},
    spec: {nodeSelector: {matchLabels: {"node:role": edge}}, ingress: [{fromEndpoints: [{}], toPorts: [{${PORT}}]}]}}`;
  const rules = parsePolicy(text, 'f');
  assert.deepEqual(rules[0]?.nodeSelector, { matchLabels: { role: 'edge' } });
  assert.equal(rules[0]?.endpointSelector, undefined);
  assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
});

rejects(
  [
    ...Object.entries({
      egress: 'egress: [{}]',
      egressDeny: 'egressDeny: [{toEntities: [all]}]',
      authentication: 'ingress: [{fromEntities: [all], authentication: {mode: required}}]',
      fromRequires: 'ingress: [{fromRequires: [{}]}]',
      rules: `ingress: [{toPorts: [{${PORT}, rules: {http: [{}]}}]}]`,
      serverNames: `ingress: [{toPorts: [{${PORT}, serverNames: [a.example]}]}]`,
    }).map(([name, fields]) => ({
      name,
      text: forHosts(fields),
      says: `.${name}: cannot be combined with nodeSelector`,
    })),
    {
      name: 'both selectors',
      text: forHosts('endpointSelector: {}, ingress: [{}]'),
      says: 'cannot be combined with endpointSelector',
    },
    {
      name: 'a selector without a value',
      text: '[{nodeSelector: null, ingress: [{}]}]',
      says: 'write {} to select all',
    },
    {
      name: 'a network',
      text: '[{nodeSelector: {matchLabels: {"weir:network": a}}, ingress: [{}]}]',
      says: 'hosts have no label "weir:network"',
    },
    {
      name: 'a rule in a service',
      text: `{name: shop, services: {web: {x-weir-policy: ${forHosts('ingress: [{}]')}}}}`,
      says: 'nodeSelector: is not allowed in a service',
    },
  ],
  ' in a rule for hosts',
);
