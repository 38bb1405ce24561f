/** Policy objects of a real API server, on two nodes without kubelet. The second one also runs a Docker container. */
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { kubeProgram } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { withResolver } from './cni.ts';
import { reachable, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { type LabPod, NETWORK, startPod } from './kube-pod.ts';
import { LabKubernetes } from './kube.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const [NODE, OTHER_NODE, SITE] = ['192.168.80.1', '192.168.80.2', '192.168.80.53'];
const CLUSTER_DNS = '10.96.0.10';
const PLAIN = '/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies';
const CILIUM = '/apis/cilium.io/v2/namespaces/shop/ciliumnetworkpolicies';
const CLUSTERWIDE = '/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies';
const KINDS: Record<string, string> = {
  [CILIUM]: 'CiliumNetworkPolicy',
  [CLUSTERWIDE]: 'CiliumClusterwideNetworkPolicy',
};
const app = (name: string): object => ({ matchLabels: { app: name } });
let cluster: ClusterLab;
let kube: LabKubernetes;
/** `far` is on the second node. */
let web: LabPod;
let client: LabPod;
let far: LabPod;

function definitionOf([path, kind]: [string, string]): object {
  const plural = path.replace(/.*\//, '');
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const versions = [{ name: 'v2', served: true, storage: true, schema }];
  const scope = path === CILIUM ? 'Namespaced' : 'Cluster';
  return {
    metadata: { name: `${plural}.cilium.io` },
    spec: { group: 'cilium.io', names: { kind, plural }, scope, versions },
  };
}

async function prepare(node: LabHost): Promise<void> {
  const other = cluster.hosts[1]!;
  const outside = await cluster.segment.neighbour('kube-policy-out', `${SITE}/24`);
  for (const machine of [outside, node.machine, other.machine])
    machine.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  kube = await LabKubernetes.start(node.machine, { address: NODE });
  for (const kind of Object.entries(KINDS))
    await kube.request('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', definitionOf(kind));
  await kube.request('POST', '/api/v1/namespaces', { metadata: { name: 'shop', labels: { team: 'a' } } });
  cluster.hosts.forEach((host, at) => kube.connect(host, `node${at + 1}`));
  await cluster.prepare();
  await node.weir(
    'network',
    'create',
    '--span=cluster',
    '--ipv6',
    '--subnet=10.99.0.0/16',
    '--subnet=fd99::/64',
    NETWORK,
  );
  await until('the second node has the network', async () =>
    (await other.docker('network', 'ls')).includes(NETWORK),
  );
  const ports = [{ name: 'https', containerPort: 80 }];
  web = await startPod(kube, node, { metadata: { name: 'web', labels: { app: 'web' } }, ports });
  client = await startPod(kube, node, { metadata: { name: 'client', labels: { app: 'client' } } });
  far = await startPod(kube, other, { metadata: { name: 'far', labels: { app: 'far' } }, nodeName: 'node2' });
  await start(other, 'legacy', {
    network: NETWORK,
    flags: ['--label', 'app=client', '--label', 'io.kubernetes.pod.namespace=shop'],
  });
}

async function create(path: string, name: string, spec: object): Promise<void> {
  const type = KINDS[path] && { apiVersion: 'cilium.io/v2', kind: KINDS[path] };
  await kube.request('POST', path, { ...type, metadata: { name }, spec });
}

async function deleteAll(): Promise<void> {
  for (const path of [PLAIN, CILIUM, CLUSTERWIDE]) await kube.request('DELETE', path);
}

async function expectServers(from: LabPod, allowed: string[], denied: string[]): Promise<void> {
  const urls = [...allowed, ...denied];
  await eventually(async () => {
    const reached = await Promise.all(urls.map((url) => from.container.reaches(url)));
    assert.deepEqual(
      urls.filter((_, at) => reached[at]),
      allowed,
      `from ${from.name}`,
    );
  });
}

async function legacyReaches({ urls: [url] }: LabPod): Promise<boolean> {
  return (await reachable(cluster.hosts[1]!, 'legacy', [url])).size > 0;
}

async function expectStatus(host: LabHost, expected: RegExp): Promise<void> {
  await eventually(async () => {
    const { stdout } = await host.attemptWeir('status');
    assert.match(/^kubernetes-policy.*/im.exec(stdout)?.[0] ?? stdout, expected);
  });
}

async function startDns(node: LabHost): Promise<void> {
  const dns = await startPod(kube, node, { metadata: { name: 'dns', labels: { 'k8s-app': 'kube-dns' } } });
  const corefile = join(node.machine.folder, 'Corefile');
  writeFileSync(corefile, `. {\nhosts /dev/null {\n${SITE} api.example other.example\n}\n}\n`);
  node.machine.background(dns.container.command(kubeProgram('coredns'), '-conf', corefile));
  await expose(dns, CLUSTER_DNS, { protocol: 'UDP', port: 53 }, { 'k8s-app': 'kube-dns' });
}

/** Creates a Service with the name of a pod of the first node, which is its only endpoint. */
async function expose(
  { name, addresses }: LabPod,
  clusterIP: string,
  port: object,
  selector: object,
): Promise<void> {
  const ports = [port];
  const metadata = { name, labels: { 'kubernetes.io/service-name': name } };
  await kube.request('POST', '/api/v1/namespaces/shop/services', {
    metadata,
    spec: { clusterIP, ports, selector },
  });
  const endpoints = [{ addresses: [addresses[0]], nodeName: 'node1' }];
  await kube.request('POST', '/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices', {
    metadata,
    addressType: 'IPv4',
    ports,
    endpoints,
  });
}

const shared = lab(async () => {
  cluster = await ClusterLab.start('kube-policy1', 'kube-policy2');
  return cluster.hosts[0]!;
}, prepare);
after(() => cluster[Symbol.asyncDispose]());

shared.test(
  'a NetworkPolicy admits pods by labels and a named port, and shows in traces and flows',
  async (node) => {
    await expectServers(far, web.urls, []);
    assert.ok(await legacyReaches(web));
    const from = [{ namespaceSelector: { matchLabels: { team: 'a' } }, podSelector: app('client') }];
    await create(PLAIN, 'to-web', {
      podSelector: app('web'),
      ingress: [{ from, ports: [{ port: 'https' }] }],
    });
    await expectServers(far, [], web.urls);
    await expectServers(client, web.urls, []);
    assert.equal(await legacyReaches(web), false);
    await node.run(['curl', '-s', '--noproxy', '*', '-m', '10', web.urls[0]]);
    const ends = ['--src-endpoint', 'shop/client', '--dst-endpoint', 'shop/web'];
    const trace = await node.weir('policy', 'trace', ...ends, '--dport', '80/tcp');
    assert.match(trace, /policy\.name=to-web[^]*Final verdict: ALLOWED/);
    await eventually(async () =>
      assert.match(await node.weir('observe', '--last', '500', '-o', 'json'), /policy\.name=to-web/),
    );
    assert.doesNotMatch(await node.weir('policy', 'get'), /to-web/);
  },
);

shared.test('it outlasts an import, and a restart of the agent without the API server', async (node) => {
  await expectStatus(node, /Ok.*1 objects in force/);
  const file = join(node.machine.folder, 'rules.json');
  writeFileSync(file, JSON.stringify([{ endpointSelector: app('none'), ingress: [{}] }]));
  await node.weir('policy', 'import', file);
  await expectServers(far, [], web.urls);
  await kube.stopApiServer();
  await cluster.restartAgent(0);
  assert.deepEqual(await Promise.all([client, far].map(({ container }) => container.reaches(web.urls[0]))), [
    true,
    false,
  ]);
  await node.killAgent();
  rmSync(join(node.machine.folder, 'var/lib/weir/kubernetes/networkpolicies.copy.json'));
  await cluster.startAgent(0);
  await expectStatus(node, /Failure.*all pods are closed/);
  await expectServers(far, [], [...web.urls, ...client.urls]);
  await kube.startApiServer();
  await until('the pods are open again', () => far.container.reaches(client.urls[0]), 120_000);
});

shared.test('a pod whose policy allows nothing reaches itself through its Service', async () => {
  await deleteAll();
  const service = 'http://10.96.0.80';
  await expose(web, '10.96.0.80', { protocol: 'TCP', port: 80 }, { app: 'web' });
  await expectServers(client, [service], []);
  await create(PLAIN, 'closed', { podSelector: app('web'), policyTypes: ['Ingress', 'Egress'] });
  await expectServers(client, [], [service]);
  await expectServers(web, [service], [client.urls[0]]);
});

shared.test('an ipBlock matches pods of both nodes, the nodes and the world', async () => {
  await deleteAll();
  const [site, own, other] = [`http://${SITE}`, `http://${NODE}`, `http://${OTHER_NODE}`];
  const allow = (...blocks: object[]): object => ({
    podSelector: app('client'),
    policyTypes: ['Egress'],
    egress: [{ to: blocks.map((ipBlock) => ({ ipBlock })) }],
  });
  await create(
    PLAIN,
    'blocks',
    allow({ cidr: '10.99.1.1/8', except: [`${web.addresses[0]}/32`] }, { cidr: `${NODE}/32` }),
  );
  await until('the block is in force', async () => !(await client.container.reaches(site)), 120_000);
  await until('the second node has labelled its pod', () => client.container.reaches(far.urls[0]), 120_000);
  await expectServers(client, [far.urls[0], own], [web.urls[0], site, other]);
  await kube.request('PATCH', `${PLAIN}/blocks`, {
    spec: allow({ cidr: `${web.addresses[1]}/128` }, { cidr: '192.168.80.0/24', except: [`${NODE}/32`] }),
  });
  await expectServers(client, [web.urls[1], site, other], [...far.urls, own]);
});

shared.test('a named port of egress follows a new pod of another node', async () => {
  await deleteAll();
  await create(PLAIN, 'named', {
    podSelector: app('client'),
    policyTypes: ['Egress'],
    egress: [{ ports: [{ port: 'late' }] }],
  });
  await expectServers(client, [], [...web.urls, ...far.urls]);
  const ports = [{ name: 'late', containerPort: 80 }];
  const late = await startPod(kube, cluster.hosts[1]!, {
    metadata: { name: 'late' },
    ports,
    nodeName: 'node2',
  });
  await expectServers(client, late.urls, [...web.urls, ...far.urls]);
});

shared.test('a CiliumNetworkPolicy allows names, requests and the API server', async (node) => {
  await deleteAll();
  await startDns(node);
  const http = {
    ports: [{ port: '80', protocol: 'TCP' }],
    rules: { http: [{ method: 'GET', path: '/index.html' }] },
  };
  const dns = { ports: [{ port: '53' }], rules: { dns: [{ matchName: 'api.example' }] } };
  const egress = [
    { toServices: [{ k8sService: { serviceName: 'dns', namespace: 'shop' } }], toPorts: [dns] },
    { toFQDNs: [{ matchName: 'api.example' }] },
    { toEndpoints: [app('web')], toPorts: [http] },
    { toEntities: ['kube-apiserver'] },
  ];
  await create(CILIUM, 'sandbox', { endpointSelector: app('sandbox'), egress });
  const other = cluster.hosts[1]!;
  await expectStatus(other, /Ok.*1 objects in force/);
  const metadata = { name: 'sandbox', labels: { app: 'sandbox' } };
  const pod = await startPod(kube, other, {
    metadata,
    nodeName: 'node2',
    runtimeConfig: { dns: { Servers: [CLUSTER_DNS] } },
  });
  const codeOf = async (url: string): Promise<string> => {
    const curl = ['curl', '-gks', '--noproxy', '*', '-m', '3', '-o', '/dev/null', '-w', '%{http_code}', url];
    return (await other.attempt(withResolver(`nameserver ${CLUSTER_DNS}\n`, pod.container.command(...curl))))
      .stdout;
  };
  assert.equal(await codeOf(`http://${SITE}`), '000');
  const expected = {
    'http://api.example': '404',
    'http://other.example': '000',
    [`${web.urls[0]}/index.html`]: '200',
    [`${web.urls[1]}/other`]: '403',
    'https://10.96.0.1/version': '200',
    [far.urls[0]]: '000',
  };
  for (const [url, code] of Object.entries(expected))
    await eventually(async () => assert.equal(await codeOf(url), code, url));
});

shared.test('a clusterwide policy admits a Docker container by its labels', async () => {
  await deleteAll();
  await create(CLUSTERWIDE, 'legacy', {
    endpointSelector: app('web'),
    ingress: [{ fromEndpoints: [{ matchLabels: { 'container:app': 'client' } }] }],
  });
  await expectServers(client, far.urls, web.urls);
  assert.ok(await legacyReaches(web));
});

shared.test('a bad and a huge object close their pods, get an Event, and block no other', async (node) => {
  await deleteAll();
  await create(CILIUM, 'bad', { endpointSelector: app('web'), ingress: [{ fromCIDR: ['nonsense'] }] });
  const numbers = Array.from({ length: 2000 }, (_, at) => at + 1);
  const to = numbers.map((at) => ({ ipBlock: { cidr: `2001:db8:${at}::/48` } }));
  await create(PLAIN, 'huge', {
    podSelector: app('web'),
    policyTypes: ['Egress'],
    egress: [{}, { to, ports: numbers.map((port) => ({ port })) }],
  });
  await create(PLAIN, 'good', {
    podSelector: app('far'),
    ingress: [{ from: [{ podSelector: app('client') }] }],
  });
  await expectStatus(node, /Warning.*1 objects in force.*shop\/huge.*4000001 entries.*shop\/bad.*fromCIDR/);
  await expectServers(client, far.urls, web.urls);
  await expectServers(web, [], client.urls);
  await eventually(async () => assert.equal(await legacyReaches(far), false));
  await eventually(async () => {
    const { items } = JSON.parse(await kube.request('GET', '/api/v1/namespaces/shop/events')) as {
      items: { involvedObject: { name: string } }[];
    };
    assert.deepEqual(items.map(({ involvedObject }) => involvedObject.name).toSorted(), ['bad', 'huge']);
  });
  await deleteAll();
  await expectStatus(node, /Ok.*0 objects/);
  await expectServers(client, web.urls, []);
});
