import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../../base/core/index.ts';
import { compile, usedRequestKinds, type Rule } from '../../../policy/index.ts';
import { HOST, OTHER_HOST, type Received, TestNode } from './node.test-support.ts';
import {
  app,
  CONTAINER,
  DB,
  inShop,
  OTHER,
  shop,
  slice,
  WEB,
  withPorts,
  WORLD,
} from './shop.test-support.ts';

const OPEN = inShop('open', { podSelector: {}, policyTypes: ['Ingress'], ingress: [{}] });

async function withCilium(spec: object, more: Record<string, Received[]> = {}): Promise<TestNode> {
  const node = shop();
  await node.set({ ciliumnetworkpolicies: [inShop('it', spec)], ...more });
  return node;
}

async function withClusterwide(spec: object): Promise<TestNode> {
  const node = shop();
  await node.set({ ciliumclusterwidenetworkpolicies: [{ metadata: { name: 'it' }, spec }] });
  return node;
}

const clientsOf = (node: TestNode, server: string, port?: string): string[] =>
  [WEB, OTHER, CONTAINER].filter((client) => node.allows(server, 'ingress', client, port));

test('pods are closed, except for probes, until the objects are known', async () => {
  const node = shop();
  await node.policies.update();
  assert.deepEqual([node.policies.isKnown, node.policies.status().state], [false, 'failure']);
  assert.deepEqual(
    [clientsOf(node, DB), node.allows(DB, 'egress', WORLD), node.allows(DB, 'ingress', HOST)],
    [[], false, true],
  );
  assert.ok(node.allows(CONTAINER, 'egress', WORLD));
  await node.set({});
  assert.deepEqual([node.policies.isKnown, clientsOf(node, DB).length], [true, 3]);
});

test('a change keeps the rules of other objects, and an irrelevant one changes nothing', async () => {
  const node = shop();
  await node.set({ networkpolicies: [OPEN] });
  const [rule] = node.rules;
  await node.set({ networkpolicies: [OPEN, inShop('more', { podSelector: app('db') })] });
  assert.equal(node.rules[0], rule);
  const { changes } = node;
  await node.set({ endpointslices: [slice('shop', 'any', WORLD)] });
  node.policies.retry();
  assert.equal(node.changes, changes);
});

test("a NetworkPolicy for kube-dns does not send a pod's queries through the agent", async () => {
  const node = shop();
  const to = [{ namespaceSelector: {}, podSelector: { matchLabels: { 'k8s-app': 'kube-dns' } } }];
  await node.set({
    networkpolicies: [inShop('dns', { podSelector: {}, policyTypes: ['Egress'], egress: [{ to }] })],
  });
  assert.equal(node.allows(WEB, 'egress', WORLD, 'UDP/53'), false);
});

test('peers of a CiliumNetworkPolicy are pods of its namespace, unless they name another', async () => {
  const from = async (peer: object): Promise<string[]> =>
    clientsOf(await withCilium({ endpointSelector: app('db'), ingress: [peer] }), DB);
  assert.deepEqual(await from({ fromEndpoints: [{}] }), [WEB]);
  assert.deepEqual(await from({ fromEndpoints: [{ matchLabels: { 'any:app': 'web' } }] }), [WEB]);
  assert.deepEqual(
    await from({ fromEndpoints: [{ matchLabels: { 'k8s:io.kubernetes.pod.namespace': 'other' } }] }),
    [OTHER],
  );
  const notShop = { key: 'io.cilium.k8s.namespace.labels.team', operator: 'NotIn', values: ['shop'] };
  assert.deepEqual(await from({ fromEndpoints: [{ matchExpressions: [notShop] }] }), [OTHER]);
  assert.deepEqual(await from({ fromEntities: ['cluster'] }), [WEB, OTHER]);
  assert.deepEqual(await from({ fromEndpoints: [{ matchLabels: { 'container:app': 'web' } }] }), []);
});

test('a CiliumNetworkPolicy selects no subject outside its namespace, and cannot fake its origin', async () => {
  const endpointSelector = { matchLabels: { 'io.kubernetes.pod.namespace': 'other' } };
  const labels = [
    { source: 'weir', key: 'from', value: 'x' },
    { source: 'k8s', key: 'io.cilium.k8s.policy.name', value: 'x' },
  ];
  const node = await withCilium({ endpointSelector, labels, egress: [{}], ingress: [] });
  assert.deepEqual(
    [WEB, OTHER].map((pod) => node.allows(pod, 'egress', WORLD)),
    [false, true],
  );
  assert.deepEqual(
    node.rules[0]?.labels?.filter((label) => label.endsWith('=x')),
    [],
  );
});

test('a clusterwide policy admits containers as peers, but selects only pods', async () => {
  const node = await withClusterwide({
    endpointSelector: {},
    ingress: [{ fromEndpoints: [{ matchLabels: { 'container:app': 'web' } }] }],
  });
  assert.deepEqual([clientsOf(node, DB), clientsOf(node, CONTAINER).length], [[CONTAINER], 3]);
  for (const subject of [
    { endpointSelector: { matchLabels: { 'container:app': 'web' } } },
    { nodeSelector: {} },
  ]) {
    const refused = await withClusterwide({ ...subject, ingress: [{}] });
    assert.deepEqual([refused.rules, refused.events.length], [[], 1]);
  }
});

test('a deny rule with a named port denies only the number that the pod declares', async () => {
  const ingressDeny = [{ fromEndpoints: [app('web')], toPorts: [{ ports: [{ port: 'http' }] }] }];
  const node = await withCilium({ endpointSelector: {}, ingressDeny }, { networkpolicies: [OPEN] });
  assert.deepEqual(
    [clientsOf(node, DB, 'TCP/8080'), clientsOf(node, DB, 'TCP/80').length],
    [[OTHER, CONTAINER], 3],
  );
});

test('the entity kube-apiserver follows the endpoints of its Service, also to this host', async () => {
  const node = await withCilium({ endpointSelector: {}, egress: [{ toEntities: ['kube-apiserver'] }] });
  for (const address of [HOST, OTHER_HOST, WORLD]) {
    await node.set({ endpointslices: [slice('default', 'kubernetes', address)] });
    assert.deepEqual(
      [HOST, OTHER_HOST, WORLD].filter((each) => node.allows(WEB, 'egress', each)),
      [address],
    );
  }
});

test('toServices allows the pods of a selector or else the endpoints, and nothing without the Service', async () => {
  const toServices = [
    { k8sService: { serviceName: 'db', namespace: 'shop' } },
    { k8sServiceSelector: { selector: app('legacy') } },
  ];
  const node = await withCilium({
    endpointSelector: {},
    egress: [{ toServices, toPorts: [{ ports: [{ port: '80' }] }] }],
  });
  const servers = (): string[] => [DB, OTHER, WORLD].filter((each) => node.allows(WEB, 'egress', each));
  assert.deepEqual(servers(), []);
  const legacy = { metadata: { name: 'old', namespace: 'other', labels: { app: 'legacy' } }, spec: {} };
  await node.set({
    services: [inShop('db', { selector: { app: 'db' } }), legacy],
    endpointslices: [slice('other', 'old', WORLD)],
  });
  assert.deepEqual(servers(), [DB, WORLD]);
  await node.set({ services: [legacy] });
  assert.deepEqual(servers(), [WORLD]);
});

test('a bad object closes its pods in its direction, gets an Event and a warning, and blocks no other', async () => {
  const others = [inShop('good', { podSelector: app('web'), policyTypes: ['Egress'] })];
  const node = await withCilium(
    { endpointSelector: app('db'), ingress: [{ fromEntities: ['all'] }, { fromGroups: [] }] },
    { networkpolicies: others },
  );
  assert.deepEqual([clientsOf(node, DB), node.allows(DB, 'ingress', HOST)], [[], true]);
  assert.deepEqual(
    [DB, WEB].map((pod) => node.allows(pod, 'egress', WORLD)),
    [true, false],
  );
  assert.match(node.events.join(), /^it: .*spec\.ingress\[1\]\.fromGroups: groups are not supported/);
  assert.equal(node.policies.status().state, 'warning');
  assert.match(
    node.policies.status().message,
    /^1 objects in force; CiliumNetworkPolicy shop\/it allows nothing/,
  );
});

test('an unreadable selector closes the namespace, and an unknown field both directions', async () => {
  const node = await withCilium({ endpointSelector: { matchLabel: {} }, ingres: [{}] });
  assert.deepEqual(
    [WEB, DB, OTHER].map((pod) => node.allows(pod, 'egress', WORLD)),
    [false, false, true],
  );
  assert.deepEqual(clientsOf(node, DB), []);
});

test('what a bad object denies stays denied, although another allows it', async () => {
  const clients = async (spec: object): Promise<string[]> =>
    clientsOf(await withCilium({ endpointSelector: {}, ...spec }, { networkpolicies: [OPEN] }), DB);
  assert.deepEqual(await clients({ ingressDeny: [{ fromCIDR: ['nonsense'] }] }), []);
  assert.deepEqual(await clients({ ingress: [{ fromRequires: [app('db')] }] }), []);
  assert.deepEqual(await clients({ ingressDeny: [{ fromEndpoints: [{}] }], ingress: [{ fromGroups: [] }] }), [
    OTHER,
    CONTAINER,
  ]);
});

test("an object cannot use weir's secrets", async () => {
  const secret = { name: 'token' };
  for (const use of [
    { originatingTLS: { secret } },
    { rules: { http: [{ headerMatches: [{ name: 'A', secret }] }] } },
  ]) {
    const node = await withCilium({
      endpointSelector: {},
      egress: [{ toPorts: [{ ports: [{ port: '80' }], ...use }] }],
    });
    assert.match(node.events.join(), /secrets are not offered to pods/);
    assert.equal(node.allows(WEB, 'egress', WORLD), false);
  }
});

test('an object with HTTP rules is closed until the proxy is there', async () => {
  let hasProxy = false;
  const requireProxy = (rules: readonly Rule[]): void => {
    if (!hasProxy && usedRequestKinds(rules).size > 0) throw new UserError('PROXY_MISSING', 'no proxy');
  };
  const node = shop({ requireProxy });
  const toPorts = [{ ports: [{ port: 'http', protocol: 'TCP' }], rules: { http: [{ method: 'GET' }] } }];
  await node.set({ ciliumnetworkpolicies: [inShop('it', { endpointSelector: {}, ingress: [{ toPorts }] })] });
  assert.match(node.policies.status().message, /no proxy/);
  assert.deepEqual(clientsOf(node, DB, 'TCP/8080'), []);
  hasProxy = true;
  node.policies.retry();
  assert.equal(clientsOf(node, DB, 'TCP/8080').length, 3);
  assert.ok(compile(node.rules).rules.some(({ items }) => items.ingress.some(({ portRules }) => portRules)));
});

test('a large object gives way to small ones, and is in force again when there is space', async () => {
  const node = shop({ capacity: 200 });
  const large = withPorts('large', 1000, 150);
  const isOpen = (port: number): boolean => node.allows(DB, 'ingress', WEB, `TCP/${port}`);
  await node.set({ networkpolicies: [large, withPorts('huge', 3000, 300)] });
  assert.deepEqual([1000, 3000].map(isOpen), [true, false]);
  await node.set({ networkpolicies: [large, withPorts('small', 2000, 20)] });
  assert.deepEqual([1000, 2000].map(isOpen), [false, true]);
  assert.match(node.policies.status().message, /shop\/large allows nothing: it needs about 151 entries/);
  await node.set({ networkpolicies: [large] });
  node.policies.retry();
  assert.deepEqual([isOpen(1000), node.policies.status().state], [true, 'ok']);
});

test('of many small objects, as many as fit are in force', async () => {
  const node = shop({ capacity: 200 });
  const firsts = Array.from({ length: 20 }, (_, at) => 1000 + at * 10);
  await node.set({ networkpolicies: firsts.map((first) => withPorts(`p${first}`, first, 10)) });
  const open = firsts.filter((port) => node.allows(DB, 'ingress', WEB, `TCP/${port}`));
  assert.deepEqual([open.length, node.events.length], [16, 4]);
});

test("the cluster's DNS server admits the queries of other agents while there are DNS rules", async () => {
  const node = shop();
  const dns = node.addPod({
    namespace: 'kube-system',
    address: '10.1.0.9',
    labels: { 'k8s-app': 'kube-dns' },
  });
  const spec = { podSelector: {}, ingress: [{ from: [{ namespaceSelector: {} }] }] };
  await node.set({ networkpolicies: [{ metadata: { name: 'pods', namespace: 'kube-system' }, spec }] });
  const admitted = (): boolean[] =>
    ['UDP/53', 'TCP/53', 'TCP/9153'].map((port) => node.allows(dns, 'ingress', OTHER_HOST, port));
  assert.deepEqual(admitted(), [false, false, false]);
  const egress = [{ toFQDNs: [{ matchName: 'api.example' }] }];
  await node.set({ ciliumnetworkpolicies: [inShop('names', { endpointSelector: {}, egress })] });
  assert.deepEqual(admitted(), [true, true, false]);
});

test("the cluster's DNS server admits other agents while a pod has names in its annotation", async () => {
  const names = { endpointSelector: {}, egress: [{ toFQDNs: [{ matchName: 'api.example' }] }] };
  const node = new TestNode({ declaredBy: (labels) => (labels.includes('k8s:app=named') ? [names] : []) });
  const dns = node.addPod({
    namespace: 'kube-system',
    address: '10.1.0.9',
    labels: { 'k8s-app': 'kube-dns' },
  });
  const spec = { podSelector: {}, ingress: [{ from: [{ namespaceSelector: {} }] }] };
  await node.set({ networkpolicies: [{ metadata: { name: 'pods', namespace: 'kube-system' }, spec }] });
  const isAdmitted = (): boolean => node.allows(dns, 'ingress', OTHER_HOST, 'UDP/53');
  assert.equal(isAdmitted(), false);
  node.addPod({ namespace: 'shop', address: '10.1.0.8', labels: { app: 'named' } });
  assert.equal(isAdmitted(), true);
  node.policies.retry();
  assert.equal(isAdmitted(), true);
  node.addPod({ namespace: 'shop', address: '10.1.0.8' });
  node.policies.retry();
  assert.equal(isAdmitted(), false);
});
