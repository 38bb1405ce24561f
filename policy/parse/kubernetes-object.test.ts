import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { mergeRules } from '../merge.ts';
import * as kubernetes from './network-policy-model.test-support.ts';
import { parsePolicy } from './parse.ts';
import { rejects, mutate, parsesOrRejects } from './invalid-policy.test-support.ts';
import type { Rule } from '../rule.ts';

/** Factor for the number of random cases. */

const POLICY = 'k8s:io.cilium.k8s.policy';
const ITEM = { ingress: [{}] };

interface Parts {
  kind?: string;
  metadata?: object;
  spec?: object;
  specs?: object[];
  more?: object;
}

function cilium({ kind = 'CiliumNetworkPolicy', metadata, more, ...rules }: Parts): string {
  const named = { name: 'x', ...(kind === 'CiliumNetworkPolicy' && { namespace: 'shop' }), ...metadata };
  return JSON.stringify({ apiVersion: 'cilium.io/v2', kind, metadata: named, ...rules, ...more });
}

/** Returns the first peer selector of the first rule. */
function peerOf(text: string): unknown {
  return parsePolicy(text, 'f')[0]?.ingress?.[0]?.fromEndpoints?.[0];
}

const from = (selector: object): object => ({
  endpointSelector: {},
  ingress: [{ fromEndpoints: [selector] }],
});
const labels = (matchLabels: object): object => ({ matchLabels });
const EXISTS = { key: 'weir:network', operator: 'Exists' };

const PEERS: { name: string; kind?: string; selector: object; peer: object }[] = [
  {
    name: 'an empty selector is limited to the namespace',
    selector: {},
    peer: labels({ 'weir:network': 'shop' }),
  },
  {
    name: 'pod labels are container labels',
    selector: labels({ 'k8s:app': 'a', 'any:role': 'b', 'container:x': 'c' }),
    peer: labels({ app: 'a', role: 'b', 'container:x': 'c', 'weir:network': 'shop' }),
  },
  {
    name: 'the namespace of a pod is a network',
    selector: labels({ 'k8s:io.kubernetes.pod.namespace': 'ops', app: 'a' }),
    peer: labels({ 'weir:network': 'ops', app: 'a' }),
  },
  {
    name: 'the name label of a namespace is a network',
    selector: labels({ 'io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name': 'ops' }),
    peer: labels({ 'weir:network': 'ops' }),
  },
  {
    name: 'a selector for any namespace matches any network',
    selector: { matchExpressions: [{ key: 'k8s:io.kubernetes.pod.namespace', operator: 'Exists' }] },
    peer: { matchExpressions: [EXISTS] },
  },
  {
    name: 'reserved:init is not limited to the namespace',
    selector: labels({ 'reserved:init': '' }),
    peer: labels({ 'reserved:init': '' }),
  },
  {
    name: 'selectors of a clusterwide policy match any network',
    kind: 'CiliumClusterwideNetworkPolicy',
    selector: labels({ app: 'a' }),
    peer: { matchLabels: { app: 'a' }, matchExpressions: [EXISTS] },
  },
  {
    name: 'a clusterwide policy can select a namespace',
    kind: 'CiliumClusterwideNetworkPolicy',
    selector: labels({ 'io.kubernetes.pod.namespace': 'ops' }),
    peer: labels({ 'weir:network': 'ops' }),
  },
];

for (const { name, kind, selector, peer } of PEERS) {
  test(`peers of a Cilium policy: ${name}`, () => {
    assert.deepEqual(peerOf(cilium({ ...(kind && { kind }), spec: from(selector) })), peer);
  });
}

const SUBJECTS: { name: string; parts: Parts; subject: object }[] = [
  {
    name: 'limited to the namespace',
    parts: { spec: { endpointSelector: labels({ app: 'a' }) } },
    subject: labels({ app: 'a', 'weir:network': 'shop' }),
  },
  {
    name: 'with the namespace in the selector',
    parts: { spec: { endpointSelector: labels({ 'k8s:io.kubernetes.pod.namespace': 'shop' }) } },
    subject: labels({ 'weir:network': 'shop' }),
  },
  {
    name: 'with an expression on the namespace',
    parts: { spec: { endpointSelector: { matchExpressions: [EXISTS] } } },
    subject: { matchLabels: { 'weir:network': 'shop' }, matchExpressions: [EXISTS] },
  },
  {
    name: 'reserved:init',
    parts: { spec: { endpointSelector: labels({ 'reserved:init': '' }) } },
    subject: labels({ 'reserved:init': '' }),
  },
  {
    name: 'on all networks without a namespace',
    parts: { metadata: { namespace: undefined }, spec: { endpointSelector: {} } },
    subject: {},
  },
  {
    name: 'on all networks for a clusterwide policy',
    parts: { kind: 'CiliumClusterwideNetworkPolicy', spec: { endpointSelector: {} } },
    subject: {},
  },
];

for (const { name, parts, subject } of SUBJECTS) {
  test(`endpoints of a Cilium policy: ${name}`, () => {
    const [rule] = parsePolicy(cilium({ ...parts, spec: { ...parts.spec, ...ITEM } }), 'f');
    assert.deepEqual(rule?.endpointSelector, subject);
  });
}

test('rules get labels for kind, name, namespace and uid of their object', () => {
  const text = cilium({
    metadata: { uid: '1-2', labels: { a: 'b' }, creationTimestamp: null },
    spec: { endpointSelector: {}, ...ITEM, labels: ['mine=1'] },
    specs: [{ endpointSelector: {}, ...ITEM }],
    more: { status: { conditions: [] } },
  });
  const origin = [
    `${POLICY}.derived-from=CiliumNetworkPolicy`,
    `${POLICY}.name=x`,
    `${POLICY}.namespace=shop`,
    `${POLICY}.uid=1-2`,
  ];
  assert.deepEqual(
    parsePolicy(text, 'f').map((rule) => rule.labels),
    [[...origin, 'unspec:mine=1'], origin],
  );
});

test('reads objects, lists and rules from several documents, and ignores empty ones', () => {
  const one = (name: string): string =>
    cilium({ metadata: { name }, spec: { endpointSelector: {}, ...ITEM } });
  const list = `{apiVersion: v1, kind: List, items: [${one('c')}, ${one('d')}]}`;
  const text = `---\n# nothing\n---\n${one('a')}\n---\n[${one('b')}, {endpointSelector: {}, ingress: [{}]}]\n---\n${list}\n---\n`;
  const names = parsePolicy(text, 'f').map((rule) => rule.labels?.[1] ?? '');
  assert.deepEqual(names, [
    `${POLICY}.name=a`,
    `${POLICY}.name=b`,
    '',
    `${POLICY}.name=c`,
    `${POLICY}.name=d`,
  ]);
});

const NETWORK_POLICY = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata: { name: 'x' } };
rejects([
  {
    name: 'no kind',
    text: '{apiVersion: cilium.io/v2}',
    says: '$: has no kind; write one of CiliumNetworkPolicy, ',
  },
  {
    name: 'no apiVersion',
    text: '{kind: NetworkPolicy}',
    says: '$: has no apiVersion; add the apiVersion of "NetworkPolicy"',
  },
  {
    name: 'unsupported kind',
    text: 'apiVersion: apps/v1\nkind: Deployment\nspec: {}',
    says: 'f:2:7: $.kind: "Deployment" is not a supported kind; use one of CiliumNetworkPolicy, ',
  },
  {
    name: 'unsupported apiVersion',
    text: '{apiVersion: cilium.io/v1, kind: CiliumNetworkPolicy}',
    says: '$.apiVersion: "cilium.io/v1" is not supported for CiliumNetworkPolicy; write cilium.io/v2',
  },
  {
    name: 'no metadata',
    text: '{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, spec: {}}',
    says: 'has no name',
  },
  {
    name: 'invalid name',
    text: cilium({ metadata: { name: 'A b' } }),
    says: '$.metadata.name: "A b" is not a valid object name',
  },
  {
    name: 'invalid namespace',
    text: cilium({ metadata: { namespace: '-' } }),
    says: '"-" is not a valid network name',
  },
  {
    name: 'unknown metadata',
    text: cilium({ metadata: { nmae: 'a' } }),
    says: '$.metadata.nmae: is an unknown field',
  },
  { name: 'no rules', text: cilium({}), says: '$: has no rules; add spec, or specs' },
  {
    name: 'a host policy',
    text: cilium({ kind: 'CiliumNetworkPolicy', spec: { nodeSelector: {}, ...ITEM } }),
    says: '$.spec.nodeSelector: is not allowed in a CiliumNetworkPolicy',
  },
  {
    name: 'namespace in a clusterwide policy',
    text: cilium({ kind: 'CiliumClusterwideNetworkPolicy', metadata: { namespace: 'a' } }),
    says: '$.metadata.namespace: is not allowed: the policy applies to all networks',
  },
  {
    name: 'endpointSelector for another network',
    text: cilium({ spec: { endpointSelector: labels({ 'weir:network': 'ops' }), ...ITEM } }),
    says: '$.spec.endpointSelector: selects endpoints on network ops; the policy is in namespace shop',
  },
  {
    name: 'selector for a service account',
    text: cilium({ spec: from(labels({ 'io.cilium.k8s.policy.serviceaccount': 'a' })) }),
    says: 'matches nothing: containers have no service account; remove it',
  },
  {
    name: 'selector for a namespace label',
    text: cilium({ spec: from(labels({ 'k8s:io.cilium.k8s.namespace.labels.team': 'a' })) }),
    says: '"team" is a namespace label, which networks do not have; select networks by kubernetes.io/metadata.name',
  },
  {
    name: 'duplicate label',
    text: cilium({ spec: from(labels({ 'k8s:app': 'a', app: 'a' })) }),
    says: '.matchLabels.app: is a duplicate of "app"',
  },
  {
    name: 'L7 rules in an object of a list',
    text: `{apiVersion: v1, kind: List, items: [${cilium({
      spec: {
        endpointSelector: {},
        ingress: [{ toPorts: [{ ports: [{ port: '80' }], rules: { l7: [] } }] }],
      },
    })}]}`,
    says: '$.items[0].spec.ingress[0].toPorts[0].rules.l7: rules on other protocols are not supported yet',
  },
  { name: 'a list without items', text: '{apiVersion: v1, kind: List}', says: 'has no items' },
  { name: 'no spec', text: JSON.stringify(NETWORK_POLICY), says: '$: has no spec' },
  {
    name: 'several specs of a NetworkPolicy',
    text: JSON.stringify({ ...NETWORK_POLICY, specs: [] }),
    says: '$.specs: is an unknown field; did you mean "spec"?',
  },
]);

/** Returns `kind name@network uid` for each rule, with the kind abbreviated. */
function namesOf(rules: Rule[]): string[] {
  return rules.map(({ labels = [] }) => {
    const part = (key: string): string =>
      labels.find((label) => label.startsWith(`${POLICY}.${key}=`))?.split('=')[1] ?? '';
    return `${part('derived-from').replace(/[a-z]/g, '')} ${part('name')}@${part('namespace')} ${part('uid')}`;
  });
}

test('an import replaces all rules of an object with the same kind, network and name', () => {
  const rule = { endpointSelector: {}, ...ITEM };
  const other = { endpointSelector: {}, egress: [{}] };
  const current = parsePolicy(
    `[${[
      cilium({ metadata: { uid: '1' }, specs: [rule, other] }),
      cilium({ metadata: { namespace: 'ops' }, spec: rule }),
      cilium({ kind: 'CiliumClusterwideNetworkPolicy', spec: rule }),
      JSON.stringify({
        ...NETWORK_POLICY,
        metadata: { name: 'x', namespace: 'shop' },
        spec: { podSelector: {} },
      }),
    ].join()}]`,
    'f',
  );
  const before = ['CNP x@shop 1', 'CNP x@shop 1', 'CNP x@ops ', 'CCNP x@ ', 'NP x@shop '];
  assert.deepEqual(namesOf(current), before);
  const imported = parsePolicy(
    cilium({ metadata: { uid: '2' }, spec: { ...other, labels: ['mine=1'] } }),
    'f',
  );
  const merged = mergeRules(current, imported, { replaceAll: false });
  assert.deepEqual(namesOf(merged), ['CNP x@shop 2', ...before.slice(2)]);
  assert.deepEqual(merged[0], imported[0]);
});

test('parsing the result again changes nothing', async () => {
  await fc.assert(
    fc.property(kubernetes.networkPolicies, (policies) => {
      const rules = parsePolicy(JSON.stringify(policies), 'f');
      assert.deepEqual(parsePolicy(JSON.stringify(rules), 'f'), rules);
      const once = mergeRules([], rules, { replaceAll: false });
      assert.deepEqual(mergeRules(once, rules, { replaceAll: false }), once);
    }),
    { numRuns: sized(20, 500) },
  );
});

test('random changes in a policy object give rules or a one-line error', async () => {
  await fc.assert(
    fc.property(kubernetes.networkPolicies, fc.anything(), fc.nat(), (policies, junk, at) => {
      for (const text of mutate(JSON.stringify(policies), junk, at)) parsesOrRejects(text);
    }),
    { numRuns: sized(15, 750) },
  );
});
