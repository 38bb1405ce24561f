import assert from 'node:assert/strict';
import test from 'node:test';
import type { LabelSelector, Rule } from '../rule.ts';
import { type ApiObject, parseApiObject } from './api-object.ts';

const NAMESPACE = 'k8s:io.kubernetes.pod.namespace';
const TEAM = 'k8s:io.cilium.k8s.namespace.labels.team';
const IS_POD = { key: NAMESPACE, operator: 'Exists' } as const;
const ALL_PODS = { matchExpressions: [IS_POD] };
const IN_SHOP = { matchLabels: { [NAMESPACE]: 'shop' } };
const DB = { matchLabels: { app: 'db' } };
const DB_IN_SHOP = { matchLabels: { 'k8s:app': 'db', [NAMESPACE]: 'shop' } };

const PLAIN: ApiObject = { kind: 'NetworkPolicy', name: 'p', namespace: 'shop', uid: 'u' };
const CILIUM: ApiObject = { ...PLAIN, kind: 'CiliumNetworkPolicy' };
const CLUSTERWIDE: ApiObject = { kind: 'CiliumClusterwideNetworkPolicy', name: 'p', uid: 'u' };

/** Returns the rules without what says where they are from. */
function rulesOf(object: ApiObject, spec: unknown, refusal?: Parameters<typeof parseApiObject>[1]): Rule[] {
  const { rules } = parseApiObject({ ...object, spec }, refusal);
  return rules.map(({ labels: _, isOfKubernetes: __, ...rule }) => rule);
}

function problemOf(object: ApiObject, spec: unknown): string {
  return parseApiObject({ ...object, spec }).problem ?? '';
}

const withEgress = (item: object): object => ({ endpointSelector: {}, egress: [item] });

test('the rules of an object name it, and cannot claim another origin', () => {
  const labels = ['team=a', 'weir:from=weir.egress', 'k8s:io.cilium.k8s.policy.name=other'];
  const specs = [{ endpointSelector: {}, ingress: [{}], egress: [], description: null, labels }];
  const origin = ['derived-from=CiliumNetworkPolicy', 'name=p', 'namespace=shop', 'uid=u'];
  for (const spec of [undefined, null])
    assert.deepEqual(parseApiObject({ ...CILIUM, spec, specs }), {
      rules: [
        {
          labels: [...origin.map((each) => `k8s:io.cilium.k8s.policy.${each}`), 'unspec:team=a'],
          endpointSelector: IN_SHOP,
          ingress: [{}],
          isOfKubernetes: true,
        },
      ],
    });
});

test('an object with spec and specs has the rules of both, and a problem names its place', () => {
  const both = { ...CILIUM, specs: [withEgress({})] };
  assert.deepEqual(rulesOf(both, { endpointSelector: DB, ingress: [{}] }), [
    { endpointSelector: DB_IN_SHOP, ingress: [{}] },
    { endpointSelector: IN_SHOP, egress: [{}] },
  ]);
  assert.match(problemOf({ ...CILIUM, specs: [{ x: 1 }] }, withEgress({})), /^specs\[0\]\.x: is an unknown/);
});

test('a NetworkPolicy selects only pods, keeps the names of ports, and clears host bits', () => {
  const from = [
    { podSelector: DB },
    { namespaceSelector: { matchLabels: { team: 'a' } } },
    { namespaceSelector: {}, podSelector: { matchExpressions: [{ key: 'reserved.x', operator: 'Exists' }] } },
    { ipBlock: { cidr: '10.1.2.3/8', except: ['10.1.2.3/16'] } },
  ];
  const toPorts = [{ ports: ['web', '80'].map((port) => ({ port, protocol: 'TCP' })) }];
  const fromEndpoints = [
    DB_IN_SHOP,
    { matchLabels: { [TEAM]: 'a' }, ...ALL_PODS },
    { matchExpressions: [{ key: 'k8s:reserved.x', operator: 'Exists' }, IS_POD] },
  ];
  assert.deepEqual(rulesOf(PLAIN, { ingress: [{ from, ports: [{ port: 'Web' }, { port: 80 }] }] }), [
    {
      endpointSelector: IN_SHOP,
      ingress: [
        { fromEndpoints, toPorts },
        { fromCIDRSet: [{ cidr: '10.0.0.0/8', except: ['10.1.0.0/16'] }], toPorts },
      ],
    },
  ]);
});

test('a NetworkPolicy ignores the rules of a direction that policyTypes omits', () => {
  const spec = { podSelector: DB, policyTypes: ['Egress'], ingress: [{}], egress: [{}] };
  assert.deepEqual(rulesOf(PLAIN, spec), [
    { endpointSelector: DB_IN_SHOP, egress: [{ toEntities: ['all'] }] },
  ]);
});

test('the namespace of an object replaces that of its endpointSelector', () => {
  const spec = { endpointSelector: { matchLabels: { [NAMESPACE]: 'other' } }, ingress: [{}] };
  assert.deepEqual(rulesOf(CILIUM, spec)[0]?.endpointSelector, IN_SHOP);
  assert.deepEqual(rulesOf(CLUSTERWIDE, spec)[0]?.endpointSelector, {
    ...spec.endpointSelector,
    ...ALL_PODS,
  });
});

test('a peer is in the namespace of its object unless it has a condition on namespaces', () => {
  const peerOf = (object: ApiObject, matchLabels: object): LabelSelector | undefined =>
    rulesOf(object, withEgress({ toEndpoints: [{ matchLabels }] }))[0]?.egress?.[0]?.toEndpoints?.[0];
  for (const key of ['app', 'any:app', 'k8s:app'])
    assert.deepEqual(peerOf(CILIUM, { [key]: 'db' }), DB_IN_SHOP);
  for (const key of [NAMESPACE, TEAM])
    assert.deepEqual(peerOf(CILIUM, { app: 'db', [key]: 'a' }), {
      matchLabels: { 'k8s:app': 'db', [key]: 'a' },
      ...ALL_PODS,
    });
  assert.deepEqual(peerOf(CLUSTERWIDE, {}), ALL_PODS);
  const matchLabels = { 'container:app': 'db', 'weir:network': 'back' };
  assert.deepEqual(peerOf(CLUSTERWIDE, matchLabels), {
    matchLabels,
    matchExpressions: [
      { key: NAMESPACE, operator: 'DoesNotExist' },
      { key: 'weir:network', operator: 'Exists' },
    ],
  });
});

test('services match by name or by labels, and without a namespace in all', () => {
  const toServices = [
    { k8sService: { serviceName: 'db', namespace: 'other' } },
    { k8sServiceSelector: { selector: DB } },
  ];
  assert.deepEqual(rulesOf(CILIUM, withEgress({ toServices }))[0]?.egress, [
    {
      toEndpoints: [],
      toServices: [{ namespace: 'other', name: 'db' }, { labels: { matchLabels: { 'k8s:app': 'db' } } }],
    },
  ]);
});

const onPort = (more: object): object => ({ toPorts: [{ ports: [{ port: '80' }], ...more }] });
const toPeer = (matchLabels: object): object => ({ toEndpoints: [{ matchLabels }] });
const [SECRET, HEADER] = [{ secret: { name: 's' } }, { name: 'A', value: 'a' }];

test('an object may have rules on requests, and DNS rules on a named port', () => {
  for (const item of [
    onPort({ rules: { http: [{}, { headerMatches: [HEADER] }] } }),
    onPort({ ports: [{ port: 'dns' }], rules: { dns: [{ matchPattern: '*' }] } }),
  ])
    assert.equal(problemOf(CILIUM, withEgress(item)), '');
});

test('an object cannot use secrets, requirements, containers or hosts', () => {
  const inHeader = { rules: { http: [{}, { headerMatches: [HEADER, { name: 'B', ...SECRET }] }] } };
  const items: [object, RegExp][] = [
    [onPort({ terminatingTLS: SECRET }), /refers to a secret/],
    [
      { toPorts: [{ ports: [{ port: '1' }] }, { ports: [{ port: '2' }], originatingTLS: SECRET }] },
      /a secret/,
    ],
    [onPort(inHeader), /refers to a secret/],
    [{ toRequires: [DB] }, /has fromRequires or toRequires/],
    [toPeer({ 'container:app': 'db' }), /selects containers outside of Kubernetes/],
    [toPeer({ 'container:app': 'db', app: 'db' }), /selects neither pods nor containers/],
    [toPeer({ 'weir:name': 'db' }), /selects neither pods nor containers/],
    [toPeer({ 'k8s:container:app': 'db' }), /is not a valid label key/],
    [toPeer({ 'io.cilium.k8s.policy.cluster': 'a' }), /pods have no label of their cluster/],
    [{ toServices: [{}] }, /needs one of k8sService and k8sServiceSelector/],
    [{ toServices: [{ k8sService: { serviceName: 'a' }, k8sServiceSelector: {} }] }, /needs one of/],
    [{ toServices: [{ k8sService: {} }] }, /has no serviceName/],
    [{ toCIDR: ['10.0.0.0/33'] }, /toCIDR\[0\]: "10\.0\.0\.0\/33"/],
    [{ toCIDR: ['::ffff:10.0.0.0/104'] }, /IPv4-mapped/],
    [{ toCIDR: ['office/8'] }, /toCIDR\[0\]: "office\/8"/],
    [onPort({ rules: { dns: [{ matchPattern: '*' }] } }), /DNS rules need port 53/],
  ];
  for (const [item, problem] of items) assert.match(problemOf(CILIUM, withEgress(item)), problem);
  const specs: [object, RegExp][] = [
    [{ endpointSelector: {}, ingress: [{ fromRequires: [DB] }] }, /has fromRequires/],
    [{ nodeSelector: {}, ingress: [{}] }, /has a nodeSelector/],
    [
      { endpointSelector: { matchLabels: { app: 'a', 'container:b': 'c' } }, ingress: [{}] },
      /other than pods/,
    ],
  ];
  for (const [spec, problem] of specs) assert.match(problemOf(CLUSTERWIDE, spec), problem);
});

const WRONG = [{ toPorts: 1 }];
const closed = (direction: 'ingress' | 'egress', more: Rule = {}): Rule => ({
  endpointSelector: IN_SHOP,
  [direction]: [{}],
  enableDefaultDeny: { [direction]: true },
  ...more,
});
const BOTH_CLOSED = [closed('ingress'), closed('egress')];
const invalid = (spec: object, keepsDenials?: boolean): Rule[] =>
  rulesOf(
    CILIUM,
    { endpointSelector: {}, ...spec },
    keepsDenials === undefined ? undefined : { problem: 'too large', keepsDenials },
  );

test('an invalid object allows nothing in its directions, and in both if they are unknown', () => {
  assert.deepEqual(invalid({ ingress: WRONG, description: 'a' }), [closed('ingress')]);
  assert.deepEqual(invalid({ egress: WRONG, egressDeny: [] }), [closed('egress')]);
  assert.deepEqual(invalid({ ingress: [{}], egres: [{}] }), BOTH_CLOSED);
  assert.deepEqual(invalid({}), BOTH_CLOSED);
  assert.deepEqual(rulesOf(PLAIN, { podSelector: DB, policyTypes: ['Egress'], ingress: [], egress: WRONG }), [
    closed('egress', { endpointSelector: DB_IN_SHOP }),
  ]);
  assert.deepEqual(rulesOf(PLAIN, { ingress: WRONG }), BOTH_CLOSED);
});

test('an invalid object that turns default deny off does not turn it on', () => {
  assert.deepEqual(invalid({ ingress: WRONG, egress: WRONG, enableDefaultDeny: { ingress: false } }), [
    closed('ingress', { enableDefaultDeny: { ingress: false } }),
    closed('egress'),
  ]);
});

test('an invalid object keeps its deny rules, or denies all peers if it would restrict in another way', () => {
  const egressDeny = [{ toEntities: ['world' as const] }];
  const [noEgress, noIngress] = [
    closed('egress', { egressDeny: [{ toEntities: ['all'] }] }),
    closed('ingress', { ingressDeny: [{ fromEntities: ['all'] }] }),
  ];
  assert.deepEqual(invalid({ egress: WRONG, egressDeny }), [closed('egress', { egressDeny })]);
  assert.deepEqual(invalid({ egressDeny }, true), [closed('egress', { egressDeny })]);
  assert.deepEqual(invalid({ egressDeny }, false), [noEgress]);
  assert.deepEqual(invalid({ egressDeny, egress: [{ toRequires: [DB] }] }), [noEgress]);
  assert.deepEqual(invalid({ ingressDeny: WRONG }), [noIngress]);
  assert.deepEqual(invalid({ ingressDeny: 'all' }), [noIngress]);
  assert.deepEqual(invalid({ ingress: [{ authentication: {} }] }), [noIngress]);
});

test('an invalid object closes the pods that it selects, and all within its reach if that is unknown', () => {
  const subjects = (spec: object): unknown[] =>
    rulesOf(CILIUM, { ingress: WRONG, ...spec }).map(({ endpointSelector }) => endpointSelector);
  assert.deepEqual(subjects({ endpointSelector: { matchLabels: { 'any:app': 'db' } } }), [DB_IN_SHOP]);
  assert.deepEqual(subjects({}), [IN_SHOP]);
  for (const endpointSelector of [{ matchLabels: { app: 1 } }, { labels: { 'container:a': 'b' } }])
    assert.deepEqual(subjects({ endpointSelector }), [IN_SHOP]);
  assert.deepEqual(subjects({ nodeSelector: {} }), []);
  for (const key of ['reserved:host', 'container:app'])
    assert.deepEqual(subjects({ endpointSelector: { matchLabels: { app: 'a', [key]: '' } } }), []);
});
