/** When policies are translated again, what the rest of the agent hears of it, and what happens without space. */
import assert from 'node:assert/strict';
import test, { type TestContext } from 'node:test';
import { silentLog, Supervisor, UserError } from '../../../base/core/index.ts';
import { until } from '../../../base/core/wait.test-support.ts';
import { ERRNO, MapFullError } from '../../../base/kernel/index.ts';
import { type Rule, usedRequestKinds } from '../../../policy/index.ts';
import { hasNames } from './admission.ts';
import { HOST, OTHER_HOST, type Pod, type Received, TestNode } from './node.test-support.ts';
import { POLICY_KINDS } from './policies.ts';
import { app, DB, inShop, OTHER, shop, slice, WEB, withPorts, WORLD } from './shop.test-support.ts';

const toDb = (name: string, item: object): Received =>
  inShop(name, { podSelector: app('db'), policyTypes: ['Ingress'], ingress: [item] });
const fromBlock = (cidr: string): Received => toDb('block', { from: [{ ipBlock: { cidr } }] });
const openPorts = (node: TestNode, ...ports: number[]): number[] =>
  ports.filter((port) => node.allows(DB, 'ingress', WEB, `TCP/${port}`));

async function start(t: TestContext, node: TestNode): Promise<void> {
  node.policies.start(new Supervisor(silentLog));
  t.after(() => node.policies.stop());
  node.replace({});
  await until('the objects are known', () => node.policies.isKnown);
}

test('a started node follows objects, Services and the addresses of its host, until it is stopped', async (t) => {
  const addresses = [HOST];
  const node = shop({ hostAddresses: () => addresses });
  await start(t, node);
  const egress = [{ toEntities: ['kube-apiserver'] }];
  node.replace({ ciliumnetworkpolicies: [inShop('it', { endpointSelector: {}, egress })] });
  await until('the object is in force', () => !node.allows(WEB, 'egress', WORLD));
  node.replace({ endpointslices: [slice('default', 'kubernetes', WORLD)] });
  await until('the endpoint is allowed', () => node.allows(WEB, 'egress', WORLD));
  addresses.push(WORLD);
  node.policies.wake();
  await until('this host is the server', () => node.allows(WEB, 'egress', HOST));
  await node.policies.stop();
  node.replace({ ciliumnetworkpolicies: [] });
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(node.allows(WEB, 'egress', DB), false);
});

test("imported rules with DNS names open the cluster's DNS server for other agents while they exist", async (t) => {
  const node = shop();
  const labels = { 'k8s-app': 'kube-dns' };
  const dns = node.addPod({ namespace: 'kube-system', address: '10.1.0.9', labels });
  await start(t, node);
  const closed = { metadata: { name: 'closed', namespace: 'kube-system' }, spec: { podSelector: {} } };
  const egress = [{ toFQDNs: [{ matchName: 'api.example' }] }];
  const isAdmitted = (): boolean => node.allows(dns, 'ingress', OTHER_HOST, 'UDP/53');
  const [plain, named]: Rule[] = [{ endpointSelector: {} }, { endpointSelector: {}, egress }];
  await node.set({
    networkpolicies: [closed],
    ciliumnetworkpolicies: [inShop('names', { endpointSelector: {}, egress })],
  });
  node.imported = [plain!];
  await node.set({ ciliumnetworkpolicies: [] });
  await new Promise((resolve) => setTimeout(resolve));
  assert.equal(isAdmitted(), false);
  node.imported = [plain!, named!];
  node.onApplied.emit();
  await until('the server is open', isAdmitted);
});

test('a rule needs DNS if it has a secret, a name or a rule on queries', () => {
  const ports = [{ port: '53', protocol: 'UDP' as const }];
  const rules: Rule[] = [
    { egress: [{}, { toFQDNs: [{ matchName: 'a.example' }] }] },
    { egress: [{ toPorts: [{ ports }, { ports, rules: { dns: [{ matchPattern: '*' }] } }] }] },
    { secret: { name: 'token', names: [] } },
    { egress: [{ toPorts: [{ ports }] }] },
    {},
  ];
  assert.deepEqual(rules.map(hasNames), [true, true, true, false, false]);
});

test('pods are labelled again only when the blocks change, and again after a failure', async () => {
  const node = shop();
  const listener = { calls: 0, isFailing: false };
  node.policies.onBlocks.add(async () => {
    listener.calls++;
    if (listener.isFailing) throw new Error('no identity');
  });
  await node.set({ networkpolicies: [fromBlock('10.0.0.0/8')] });
  assert.equal(listener.calls, 0, 'a block with all pods needs no label');
  await node.set({ networkpolicies: [fromBlock('10.1.0.2/32')] });
  await node.policies.update();
  assert.equal(listener.calls, 1);
  listener.isFailing = true;
  await assert.rejects(node.set({ networkpolicies: [fromBlock('10.1.0.4/32')] }), /no identity/);
  listener.isFailing = false;
  await node.set({ networkpolicies: [fromBlock('10.1.0.2/32')] });
  assert.deepEqual(
    [WEB, OTHER].map((pod) => node.allows(DB, 'ingress', pod)),
    [true, false],
  );
  const labelsOf = (label: string): string[] => node.policies.addressLabels([label], ['fd01::2', WEB]);
  assert.deepEqual(labelsOf('k8s:io.kubernetes.pod.namespace=shop'), ['weir:ip-block=10.1.0.2/32']);
  assert.deepEqual(labelsOf('container:app=web'), []);
});

test('identities get the labels of a new object before it is in force, and it sees what changes meanwhile', async () => {
  const calls: [number, boolean][] = [];
  const node: TestNode = shop({
    useLabels: async (rules) => {
      if (rules.length === 0) return;
      calls.push([Math.sign(rules.length), node.policies.isKnown]);
      node.addPod({ namespace: 'shop', address: DB, labels: { app: 'db' }, ports: { 'tcp.admin': 9000 } });
    },
  });
  const ports = [{ protocol: 'TCP', port: 'admin' }];
  await node.set({ networkpolicies: [toDb('admin', { ports })] });
  await node.policies.update();
  assert.deepEqual(calls, [
    [1, false],
    [1, true],
  ]);
  assert.deepEqual(openPorts(node, 8080, 9000), [9000]);
});

test('the number of a named port leaves the rules when no pod has it any more', async () => {
  const node = shop();
  await node.set({ networkpolicies: [toDb('http', { ports: [{ protocol: 'TCP', port: 'http' }] })] });
  const hasNumber = (): boolean => JSON.stringify(node.rules).includes('8080');
  node.policies.retry();
  assert.equal(hasNumber(), true);
  node.addPod({ namespace: 'shop', address: DB, labels: { app: 'db' } });
  node.policies.retry();
  assert.equal(hasNumber(), false);
});

test('pods stay closed while one kind of objects is unknown', async () => {
  const node = shop();
  node.replace({}, 'services');
  await node.policies.update();
  assert.deepEqual([node.policies.isKnown, openPorts(node, 80)], [false, []]);
});

test("only Cilium's kinds may be missing in a cluster, and only objects of a namespace have one", () => {
  assert.deepEqual(
    POLICY_KINDS.map(({ isOptional }) => isOptional),
    [undefined, true, true],
  );
  const namespaceOf = (metadata: object): unknown[] =>
    Object.entries(POLICY_KINDS[2]!.reduce({ metadata })).filter(([key]) => key === 'namespace');
  assert.deepEqual([namespaceOf({}), namespaceOf({ namespace: 'a' })], [[], [['namespace', 'a']]]);
});

test('the status counts the objects in force, names five bad ones, and counts the others', async () => {
  const node = shop();
  const bad = (count: number): Received[] =>
    Array.from({ length: count }, (_, at) => ({ metadata: { name: `bad${at}` }, spec: { ingres: [] } }));
  await node.set({ networkpolicies: [withPorts('good', 80, 1)] });
  assert.deepEqual(node.policies.status(), { state: 'ok', message: '1 objects in force' });
  await node.set({ ciliumclusterwidenetworkpolicies: bad(5) });
  assert.match(node.policies.status().message, /^1 objects in force; CiliumClusterwideNetworkPolicy bad0 /);
  assert.doesNotMatch(node.policies.status().message, /more have/);
  await node.set({ ciliumclusterwidenetworkpolicies: bad(7) });
  assert.match(node.policies.status().message, /bad4 allows nothing: [^;]*(;[^C]*)?; 2 more have an Event$/);
});

test('a full map closes the largest object with the new pod, but no small one', async () => {
  const node = shop({ capacity: 400 });
  await node.set({ networkpolicies: [withPorts('small', 1000, 10), withPorts('medium', 2000, 30)] });
  assert.deepEqual(node.onFull.emit(undefined), [false]);
  assert.deepEqual(openPorts(node, 1000, 2000), [1000, 2000]);
  const added = { id: 999, labels: ['k8s:app=db', 'k8s:io.kubernetes.pod.namespace=shop'] };
  assert.deepEqual([node.onFull.emit(added), node.onFull.emit(added)], [[true], [false]]);
  assert.deepEqual(openPorts(node, 1000, 2000), [1000]);
  await node.set({ networkpolicies: [] });
  assert.deepEqual(node.onFull.emit(added), [false]);
});

test('an object that is too large for one pod is closed before such a pod exists, and its blocks label nothing', async () => {
  const node = shop({ capacity: 100 });
  const ports = Array.from({ length: 101 }, (_, at) => ({ protocol: 'TCP', port: 1000 + at }));
  const from = [{ ipBlock: { cidr: '10.1.0.2/32' } }];
  await node.set({
    networkpolicies: [inShop('huge', { podSelector: app('later'), ingress: [{ ports, from }] })],
  });
  assert.match(node.policies.status().message, /shop\/huge allows nothing: it needs about 10\d entries/);
  assert.deepEqual(node.policies.addressLabels(['k8s:io.kubernetes.pod.namespace=shop'], [WEB]), []);
  const { changes } = node;
  await node.policies.update();
  assert.equal(node.changes, changes);
});

test('a review closes an object that has become too large for the restored pods', async () => {
  const node = shop({ capacity: 100 });
  await node.set({ networkpolicies: [withPorts('wide', 1000, 40)] });
  for (const copy of [7, 8])
    node.addPod({ namespace: 'shop', address: `10.1.0.${copy}`, labels: { app: 'db', copy: `${copy}` } });
  node.policies.review();
  assert.deepEqual(openPorts(node, 1000), []);
});

test('an object that another map has no space for is closed alone, and any other failure is passed on', async () => {
  const objects = {
    networkpolicies: [withPorts('a', 1000, 1), withPorts('b', 2000, 1), withPorts('c', 3000, 1)],
  };
  const failing = (error: Error): TestNode => {
    const node = shop();
    node.check = (rules) => {
      if (JSON.stringify(rules).includes('"2000"')) throw error;
    };
    return node;
  };
  for (const error of [
    new UserError('TOO_MANY', 'no space'),
    new MapFullError('weir_ipcache', 1, ERRNO.E2BIG),
  ]) {
    const node = failing(error);
    await node.set(objects);
    assert.deepEqual([openPorts(node, 1000, 2000, 3000), node.events.length], [[1000, 3000], 1]);
  }
  await assert.rejects(failing(new Error('bug')).set(objects), /bug/);
  const alone = failing(new UserError('TOO_MANY', 'no space'));
  await alone.set({ networkpolicies: [withPorts('b', 2000, 1)] });
  assert.deepEqual([openPorts(alone, 2000), alone.allows(DB, 'egress', WORLD)], [[], true]);
});

test('the agent posts the Event for an object that a new pod has closed, without another change', async (t) => {
  const node = shop({ capacity: 200 });
  await start(t, node);
  node.replace({ networkpolicies: [withPorts('large', 1000, 100)] });
  await until('the object is in force', () => openPorts(node, 80).length === 0);
  await new Promise((resolve) => setTimeout(resolve));
  node.onFull.emit(undefined);
  await until('the Event', () => node.events.length > 0);
});

test('an object stays closed through retries while the proxy is missing', async () => {
  const requireProxy = (rules: readonly Rule[]): void => {
    if (usedRequestKinds(rules).size > 0) throw new UserError('PROXY_MISSING', 'no proxy');
  };
  const node = shop({ requireProxy });
  const toPorts = [{ ports: [{ port: '80', protocol: 'TCP' }], rules: { http: [{ method: 'GET' }] } }];
  await node.set({ ciliumnetworkpolicies: [inShop('it', { endpointSelector: {}, ingress: [{ toPorts }] })] });
  const { changes } = node;
  node.policies.retry();
  assert.deepEqual(
    [node.changes, openPorts(node, 80), node.policies.status().state],
    [changes, [], 'warning'],
  );
});

test('identities get the labels that the selector of a later Service names', async () => {
  let named = '';
  const node = shop({ useLabels: async (rules) => void (named += JSON.stringify(rules)) });
  const egress = [{ toServices: [{ k8sService: { serviceName: 'db', namespace: 'shop' } }] }];
  await node.set({ ciliumnetworkpolicies: [inShop('it', { endpointSelector: {}, egress })] });
  await node.set({ services: [inShop('db', { selector: { 'job-name': 'nightly' } })] });
  assert.match(named, /job-name/);
});

test('a new pod causes work only if it brings a new number of a named port, a first name, or finds new addresses', async (t) => {
  const addresses = [HOST];
  const named = { endpointSelector: {}, egress: [{ toFQDNs: [{ matchName: 'api.example' }] }] };
  const node = shop({
    hostAddresses: () => addresses,
    declaredBy: (labels) => (labels.includes('k8s:app=named') ? [named] : []),
  });
  await node.set({});
  const wake = t.mock.method(node.policies, 'wake');
  const isWorkFor = (pod: Partial<Pod>): boolean => {
    wake.mock.resetCalls();
    node.addPod({ namespace: 'shop', address: '10.1.0.9', ...pod });
    return wake.mock.callCount() > 0;
  };
  const ports = [8080, 80, 80].map((port) => ({ ports: { 'tcp.http': port } }));
  const labels = ['new', 'named', 'named'].map((name) => ({ labels: { app: name } }));
  assert.deepEqual([...ports, ...labels].map(isWorkFor), [false, true, false, false, true, false]);
  addresses.push(WORLD);
  assert.equal(isWorkFor({}), true);
});

test('a retry schedules an update, which posts Events and labels pods', async (t) => {
  const node = shop();
  await node.set({});
  const wake = t.mock.method(node.policies, 'wake');
  node.policies.retry();
  assert.equal(wake.mock.callCount(), 1);
});

test('an object that is too large for one pod stays closed through a retry', async () => {
  const node = new TestNode({ capacity: 200 });
  await node.set({ networkpolicies: [withPorts('huge', 1000, 300)] });
  node.policies.retry();
  assert.match(node.policies.status().message, /huge allows nothing/);
});
