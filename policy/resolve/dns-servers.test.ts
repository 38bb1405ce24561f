/** Which DNS servers a container may ask. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import type { EgressItem, LabelExpression, LabelSelector, PortSpec } from '../rule.ts';
import { clusterDnsSelectors, isClusterDns, itemDnsPorts } from './cluster-dns.ts';
import { Container } from './container.test-support.ts';
import { type NameQuery, resolvableNames, verdictWithoutSecrets } from './decide-name.ts';
import { decide, type Query } from './decide.ts';

const QUERY = { server: { id: RESERVED.world, labels: [] }, sameNetwork: false, protocol: 6 };
const egress = (text: string): string => `container:weir.egress=${text}`;
const onPort = (port: number, more = ''): string => `toPorts: [{ports: [{port: ${port}}], ${more}}]`;

function listsOf(fields: string, query: Partial<NameQuery> = {}): string[][] {
  const { policy, self, context } = new Container([], { imported: [fields] });
  return resolvableNames(policy, self, { ...QUERY, ...query }, context);
}

test('a server that Docker has not configured answers only while no rule lists names', () => {
  const [world, named, isForeign] = ['{toEntities: [world]}', '{toFQDNs: [{matchName: a.io}]}', true];
  assert.deepEqual(listsOf(`egress: [${world}]`, { isForeign }), [['*']]);
  assert.deepEqual(listsOf(`egress: [${world}, ${named}]`, { isForeign }), [[]]);
  assert.deepEqual(listsOf(`egress: [${world}, ${named}]`), [['*']]);
  assert.deepEqual(listsOf(`egress: [${named}], enableDefaultDeny: {egress: false}`, { isForeign }), []);
});

test('a rule for the port to which port 53 leads counts too', () => {
  const fields = `egress: [{${onPort(5353)}}]`;
  assert.deepEqual([listsOf(fields), listsOf(fields, { port: 5353 })], [[[]], [['*']]]);
});

test('only a requirement for the server and its port keeps names from resolving', () => {
  const requiring = (fields: string): string =>
    `egress: [{toEntities: [world]}, {${fields}, authentication: {mode: required}}]`;
  assert.deepEqual(listsOf(requiring('toEntities: [host]')), [['*']]);
  assert.deepEqual(listsOf(requiring(onPort(5353))), [['*']]);
  assert.deepEqual(listsOf(requiring(onPort(5353)), { port: 5353 }), [[]]);
  assert.deepEqual(listsOf(requiring(onPort(53)), { isAuthenticated: true }), [['*', '*']]);
});

test('a query that the agent gets only for a secret is denied if its port has rules on requests', () => {
  const verdictOf = (labels: string[], item: string): string | undefined => {
    const { policy, self, context } = new Container(labels, { imported: [`egress: [{${item}}]`] });
    const query = { ...QUERY, isOfDocker: false, published: false, isMixed: false };
    return verdictWithoutSecrets(policy, self, query, context);
  };
  const items = [
    onPort(53),
    onPort(54),
    onPort(53, 'rules: {http: [{}]}'),
    onPort(53, 'serverNames: [a.io]'),
  ];
  assert.deepEqual(
    items.map((item) => verdictOf(['weir:secret=s'], item)),
    ['allow', 'deny', 'deny', 'deny'],
  );
  assert.equal(verdictOf([], onPort(53)), undefined);
});

test('the metadata address answers DNS only if each source of rules allows that', () => {
  const targets = '169.254.169.254:53/udp 169.254.169.254:53 169.254.169.254:80 169.254.170.2:53';
  const reached = (labels: string[]): string =>
    new Container(labels, { deniesMetadata: true }).reached(targets);
  assert.equal(reached([]), '169.254.169.254:53/udp 169.254.169.254:53');
  assert.equal(reached([egress('169.254.169.254:53/udp')]), '169.254.169.254:53/udp');
  assert.equal(reached([egress('world'), 'weir:image-egress=10.0.0.1']), '');
  assert.equal(reached(['weir:egress-deny=169.254.169.254:53']), '');
});

test('a rule for one port of cloud metadata opens no port for credentials but its own', () => {
  const targets = [80, 443, 8080].map((port) => `169.254.169.254:${port}`).join(' ');
  const reached = (text: string, options = {}): string =>
    new Container([egress(`world, ${text}`)], { deniesMetadata: true, optionsOf: () => options })
      .reached(targets)
      .replaceAll('169.254.169.254:', '');
  assert.equal(reached('169.254.169.254:443, 169.254.169.254:53'), '443');
  assert.equal(reached('169.254.169.254:80', { ingress: 'none' }), '80 443 8080');
  assert.equal(reached('169.254.170.2'), '');
});

const where = (...matchExpressions: LabelExpression[]): LabelSelector => ({ matchExpressions });
const KUBE_DNS = { matchLabels: { 'k8s-app': 'kube-dns' } };
const NETWORK = 'weir:network';

test("a selector stands for the cluster's DNS server if it names it or its namespace, and does not exclude it", () => {
  const inSystem = (more: LabelExpression): LabelSelector => ({
    matchLabels: { [NETWORK]: 'kube-system' },
    ...where(more),
  });
  for (const selector of [
    { matchLabels: { ...KUBE_DNS.matchLabels, [NETWORK]: 'shop' } },
    { matchLabels: { 'k8s:io.kubernetes.pod.namespace': 'kube-system', app: 'coredns' } },
    inSystem({ key: 'app', operator: 'Exists' }),
    inSystem({ key: 'other', operator: 'DoesNotExist' }),
    inSystem({ key: 'app', operator: 'NotIn', values: ['web'] }),
  ])
    assert.ok(isClusterDns(selector), JSON.stringify(selector));
  for (const selector of [
    { matchLabels: { app: 'coredns' } },
    { matchLabels: { [NETWORK]: 'shop' } },
    { matchLabels: { ...KUBE_DNS.matchLabels, other: 'a' } },
    { ...KUBE_DNS, ...where({ key: NETWORK, operator: 'DoesNotExist' }) },
    where({ key: 'k8s-app', operator: 'Exists' }),
    where({ key: NETWORK, operator: 'Exists' }),
    inSystem({ key: 'other', operator: 'Exists' }),
    inSystem({ key: 'app', operator: 'DoesNotExist' }),
    inSystem({ key: 'k8s-app', operator: 'NotIn', values: ['kube-dns'] }),
  ])
    assert.ok(!isClusterDns(selector), JSON.stringify(selector));
});

const to = (selector: LabelSelector, ...ports: PortSpec[]): EgressItem => ({
  toEndpoints: [selector],
  toPorts: ports.map((port) => ({ ports: [{ port: '1', protocol: 'TCP' }, port] })),
});
const udp = (port: number, endPort?: number): PortSpec => ({
  port: String(port),
  protocol: 'UDP',
  ...(endPort && { endPort }),
});

test('all namespaces stand for that server only together with exactly port 53', () => {
  const every = { key: NETWORK, operator: 'Exists' } as const;
  const items = [
    to(where(every), udp(2), udp(53)),
    to(where(every), udp(53, 54)),
    to(where(every)),
    to({}, udp(53)),
    to(where(every, { key: 'a', operator: 'Exists' }), udp(53)),
    to({ matchLabels: { [NETWORK]: 'shop' } }, udp(53)),
    to(KUBE_DNS, udp(54)),
  ];
  assert.deepEqual(
    items.map((item) => clusterDnsSelectors(item).length),
    [1, 0, 0, 0, 0, 0, 0],
  );
});

test('exactly port 5353 of that server stands for port 53 of the same protocol', () => {
  const items = [
    to(KUBE_DNS),
    to(KUBE_DNS, udp(5353)),
    to(KUBE_DNS, udp(5352, 5355)),
    to(KUBE_DNS, udp(50, 60)),
  ];
  assert.deepEqual(
    items.map((item) => itemDnsPorts(item).map(({ protocol }) => protocol)),
    [[6, 17], [17], [], [17]],
  );
});

test('the agent handles only the queries that a container sends with TCP or UDP', () => {
  const { entries } = new Container([egress('a.io')]).resolve();
  const query = {
    direction: 'egress',
    peer: QUERY.server,
    sameNetwork: false,
    protocol: 17,
    port: 53,
  } as const;
  const changes: Partial<Query>[] = [
    {},
    { protocol: 6 },
    { protocol: 132 },
    { direction: 'ingress' },
    { port: 54 },
  ];
  assert.deepEqual(
    changes.map((change) => decide(entries, { ...query, ...change }).verdict),
    ['allow', 'allow', 'deny', 'deny', 'deny'],
  );
});

test('a rule for DNS at the metadata address opens none of its other ports', () => {
  const container = new Container([egress('world, 169.254.169.254:53')], { deniesMetadata: true });
  assert.equal(container.reached('169.254.169.254:53 169.254.169.254:123'), '169.254.169.254:53');
});
