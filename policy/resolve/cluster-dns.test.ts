import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import { parsePolicy } from '../parse/parse.ts';
import { clusterDnsSelectors } from './cluster-dns.ts';
import { compile } from './compile.ts';
import { isResolvable, resolvableNames } from './decide-name.ts';
import { PEER_DNS } from './entry.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import { resolve } from './resolve.ts';

const SUBJECT: Peer = { id: 300, labels: ['container:app=web', 'weir:network=shop'] };
const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };
const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 1 };
const PORT = 'toPorts: [{ports: [{port: "53", protocol: UDP}]}]';
const names = (pattern: string, port = 53): string =>
  `toPorts: [{ports: [{port: "${port}"}], rules: {dns: [{matchPattern: "${pattern}"}]}}]`;
const to = (labels: string): string => `toEndpoints: [{matchLabels: {${labels}}}]`;
const SYSTEM = 'io.kubernetes.pod.namespace: kube-system';
const KUBE_DNS = to(`${SYSTEM}, k8s-app: kube-dns`);

function cilium(item: string, more = ''): string {
  return `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: a, namespace: shop},
    spec: {endpointSelector: {}, egress: [{${item}}], ${more}}}`;
}

function kubernetes(namespace: string, pods = '', port = '53'): string {
  return `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a},
    spec: {podSelector: {}, egress: [{ports: [{port: ${port}, protocol: UDP}],
      to: [{namespaceSelector: {matchLabels: {${namespace}}}, podSelector: {matchLabels: {${pods}}}}]}]}}`;
}

function resolves(text: string, query: { isForeign?: boolean; protocol?: number } = {}): boolean {
  const to = { server: WORLD, sameNetwork: false, protocol: 17, ...query };
  return isResolvable(
    resolvableNames(compile(parsePolicy(text, 'test')), SUBJECT, to, CONTEXT),
    'api.example',
  );
}

for (const [form, text] of Object.entries({
  'the usual labels': cilium(`${KUBE_DNS}, ${names('*')}`),
  'sources of labels': cilium(
    `${to(`"k8s:io.kubernetes.pod.namespace": kube-system, "any:k8s-app": coredns`)}, ${PORT}`,
  ),
  'no namespace': cilium(`${to('k8s-app: kube-dns')}, ${PORT}`),
  'only the namespace': cilium(`${to(SYSTEM)}, ${PORT}`),
  'no port': cilium(KUBE_DNS),
  'the labels of a chart': cilium(`${to(`${SYSTEM}, app.kubernetes.io/name: coredns`)}, ${PORT}`),
  'an expression': cilium(
    `toEndpoints: [{matchExpressions: [{key: k8s-app, operator: In, values: [x, node-local-dns]}]}]`,
  ),
  'a service': cilium(`toServices: [{k8sService: {serviceName: kube-dns, namespace: kube-system}}], ${PORT}`),
  OpenShift: cilium(`${to('io.kubernetes.pod.namespace: openshift-dns')}, ${names('*', 5353)}`),
  'a plain rule': `[{endpointSelector: {}, egress: [{${to(`${SYSTEM}, "k8s:k8s-app": kube-dns`)}, ${names('*.example')}}]}]`,
  'a NetworkPolicy': kubernetes('kubernetes.io/metadata.name: kube-system', 'k8s-app: kube-dns'),
  'a NetworkPolicy with a label of the namespace': kubernetes('name: kube-system'),
  'a NetworkPolicy for all namespaces': kubernetes(''),
  'a NetworkPolicy with a named port': kubernetes('', 'k8s-app: kube-dns', 'dns'),
}))
  test(`a rule for the cluster's DNS server allows those of the container and nothing else: ${form}`, () => {
    assert.deepEqual([resolves(text), resolves(text, { isForeign: true })], [true, false]);
    const { entries } = resolve(compile(parsePolicy(text, 'test')), SUBJECT, [], CONTEXT);
    const peers = entries.filter(({ direction }) => direction === 'egress').map(({ peer }) => peer);
    assert.deepEqual(peers, [PEER_DNS]);
  });

for (const [form, text] of Object.entries({
  'another pod of the namespace': cilium(`${to(`${SYSTEM}, k8s-app: metrics-server`)}, ${PORT}`),
  'a container named like the server': cilium(`${to('app: coredns')}, ${PORT}`),
  'a further label': cilium(`${to('k8s-app: kube-dns, env: prod')}, ${PORT}`),
  'all but the server': cilium(
    `toEndpoints: [{matchExpressions: [{key: k8s-app, operator: NotIn, values: [kube-dns]}]}]`,
  ),
  'another port': cilium(`${KUBE_DNS}, toPorts: [{ports: [{port: "9153"}]}]`),
  'other names': cilium(`${KUBE_DNS}, ${names('*.test')}`),
  'another port of all namespaces': kubernetes('', '', '443'),
  'a deny rule': cilium('toEntities: [all]', `egressDeny: [{${KUBE_DNS}}]`),
}))
  test(`no name resolves with ${form}`, () => assert.equal(resolves(text), false));

test("the protocol of a rule for the cluster's DNS server counts", () => {
  assert.equal(resolves(cilium(`${KUBE_DNS}, ${PORT}`), { protocol: 6 }), false);
});

test("a rule for the cluster's DNS server closes no server that another item allows, unless it lists names", () => {
  const withWorld = (ports: string): string => cilium(`${KUBE_DNS}, ${ports}}, {toEntities: [world]`);
  assert.equal(resolves(withWorld(PORT), { isForeign: true }), true);
  assert.equal(resolves(withWorld(names('*')), { isForeign: true }), false);
});

test('a rule for all namespaces stands for the DNS server only if one of its ports is exactly 53', () => {
  const toEndpoints = [{ matchExpressions: [{ key: 'weir:network', operator: 'Exists' as const }] }];
  const isForDns = (...lists: object[][]): boolean => {
    const text = JSON.stringify({
      endpointSelector: {},
      egress: [{ toEndpoints, toPorts: lists.map((ports) => ({ ports })) }],
    });
    return clusterDnsSelectors(parsePolicy(text, 'test')[0]!.egress![0]!).length > 0;
  };
  assert.equal(isForDns([{ port: '443' }], [{ port: '80' }, { port: '53' }]), true);
  assert.equal(isForDns([{ port: '53', endPort: 60 }]), false);
  assert.equal(isForDns([{ port: '5353' }]), false);
});
