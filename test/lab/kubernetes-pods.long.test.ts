/** Pods on a node with a real API server and without kubelet, in one cluster with a Docker host. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { kubeProgram } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { CniContainer, withResolver } from './cni.ts';
import { addressOf, reachable, start } from './containers.ts';
import { debianProgram } from './debian-program.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { callOf, createPod, type LabPod, NETWORK, patchPod, startPod } from './kube-pod.ts';
import { LabKubernetes } from './kube.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

const SITE = '192.168.80.53';
const CLUSTER_DNS = '10.96.0.10';
const IN_SHOP = 'k8s:io.kubernetes.pod.namespace=shop';
let cluster: ClusterLab;
let kube: LabKubernetes;
let outside: LabNamespace;
let web: LabPod;
let client: LabPod;

async function prepare(node: LabHost): Promise<void> {
  outside = await cluster.segment.neighbour('kube-pods-out', `${SITE}/24`);
  outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  await outside.run(['ip', 'route', 'add', '10.99.0.0/16', 'via', '192.168.80.1']);
  kube = await LabKubernetes.start(node.machine);
  kube.connect(node, 'node1');
  await cluster.prepare();
  const modes = [4, 6].map(
    (family) => `--opt=com.docker.network.bridge.gateway_mode_ipv${family}=nat-unprotected`,
  );
  const subnets = ['--ipv6', '--subnet=10.99.0.0/16', '--subnet=fd99::/64'];
  await node.weir('network', 'create', '--span=cluster', ...subnets, ...modes, NETWORK);
  await kube.request('POST', '/api/v1/namespaces', { metadata: { name: 'shop', labels: { team: 'a' } } });
  web = await startPod(kube, node, {
    metadata: {
      name: 'web-5d9-x',
      labels: { app: 'web', 'pod-template-hash': '5d9', 'io.kubernetes.pod.namespace': 'kube-system' },
      ownerReferences: [
        { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web-5d9', uid: '1', controller: true },
      ],
    },
    ports: [{ name: 'http', containerPort: 80 }],
  });
  client = await startPod(kube, node, { metadata: { name: 'client', labels: { app: 'client' } } });
}

async function labelsOf(host: LabHost, pod: LabPod): Promise<string[]> {
  const endpoints = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
  return endpoints.find(({ containerName }) => containerName === `shop/${pod.name}`)?.identity.labels ?? [];
}

async function expectLabel(host: LabHost, pod: LabPod, label: string): Promise<void> {
  await until(`${pod.name} has ${label}`, async () => (await labelsOf(host, pod)).includes(label));
}

async function statusOf(host: LabHost): Promise<string> {
  return /^kubernetes-pods.*/im.exec((await host.attemptWeir('status')).stdout)?.[0] ?? '';
}

/** Compares the datapath and `weir policy trace` with what is expected. */
async function expectVerdict(host: LabHost, from: LabPod, to: LabPod, isAllowed: boolean): Promise<void> {
  const reached = await Promise.all(to.urls.map((url) => from.container.reaches(url)));
  assert.deepEqual(reached, [isAllowed, isAllowed], `${from.name} to ${to.name}`);
  assert.equal(await traces(host, `shop/${from.name}`, `shop/${to.name}`), isAllowed);
}

async function traces(host: LabHost, from: string, to: string): Promise<boolean> {
  const ends = [isIP(from) === 0 ? '--src-endpoint' : '--src', from, '--dst-endpoint', to];
  const { stdout } = await host.attemptWeir('policy', 'trace', ...ends, '--dport', '80/tcp');
  assert.match(stdout, /Final verdict: /);
  return stdout.includes('Final verdict: ALLOWED');
}

async function reaches(machine: LabNamespace, url: string): Promise<boolean> {
  const curl = ['curl', '-gs', '--noproxy', '*', '-o', '/dev/null', '--connect-timeout', '1.5', url];
  return (await machine.attempt(curl)).code === 0;
}

async function dig(host: LabHost, pod: LabPod, ...query: string[]): Promise<string> {
  const command = debianProgram('dig', `@${CLUSTER_DNS}`, '+tries=1', '+time=5', ...query);
  const { stdout } = await host.attempt(pod.container.command(...command));
  return /\sIN\s+A\s+(\d\S+)/.exec(stdout)?.[1] ?? /status: (\w+)/.exec(stdout)?.[1] ?? 'no response';
}

async function importRules(host: LabHost, rules: object[]): Promise<void> {
  const file = join(host.machine.folder, 'rules.json');
  writeFileSync(file, JSON.stringify(rules));
  await host.weir('policy', 'import', file);
}

const shared = lab(async () => {
  cluster = await ClusterLab.start('kube-pods1', 'kube-pods2');
  return cluster.hosts[0]!;
}, prepare);
after(() => cluster[Symbol.asyncDispose]());

shared.test('a pod has the identity of its labels, namespace, account and ports', async (node) => {
  assert.deepEqual(await labelsOf(node, web), [
    'k8s:app=web',
    'k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name=shop',
    'k8s:io.cilium.k8s.namespace.labels.team=a',
    'k8s:io.cilium.k8s.policy.serviceaccount=default',
    IN_SHOP,
    'k8s:weir.port.tcp.http=80',
    'k8s:weir.workload-kind=Deployment',
    'k8s:weir.workload=web',
    'weir:network=kubernetes',
  ]);
  assert.match(await statusOf(node), /Ok.*pods on node node1: 2/);
});

shared.test('without policy, pods, hosts and the world reach a pod and its host port', async (node) => {
  await expectVerdict(node, client, web, true);
  for (const machine of [node.machine, cluster.hosts[1]!.machine, outside])
    await until(`${machine.name} reaches the pod`, () => reaches(machine, web.urls[0]));
  assert.ok(await traces(node, SITE, `shop/${web.name}`));
  const runtimeConfig = { portMappings: [{ hostPort: 8080, containerPort: 80, protocol: 'tcp' }] };
  await startPod(kube, node, { metadata: { name: 'published' }, runtimeConfig });
  assert.ok(await reaches(outside, 'http://192.168.80.1:8080'));
});

shared.test(
  'a pod does not start with another UID, on another node or with a wrong annotation',
  async (node) => {
    const container = await CniContainer.create(node.machine, 'refused');
    const refusal = async (name: string, uid: string): Promise<string> =>
      (await container.call('ADD', callOf(name, uid))).error?.msg ?? '';
    const annotated = async (name: string, annotations: object): Promise<string> =>
      refusal(name, await createPod(kube, { metadata: { name, annotations } }));
    assert.match(
      await refusal('missing', '1'),
      /pod shop\/missing: the API server does not have it.*LABELS_UNKNOWN/,
    );
    assert.match(await refusal('client', '1'), /its UID is .*, not 1/);
    const far = await createPod(kube, { metadata: { name: 'far' }, nodeName: 'node9' });
    assert.match(await refusal('far', far), /on node "node9", and weir was installed for node1/);
    assert.match(await annotated('a', { 'weir.secrets': 'x' }), /annotation weir.secrets is not supported/);
    assert.match(await annotated('b', { 'weir.egress': 'db:x' }), /annotation weir.egress, entry 1 "db:x"/);
    assert.doesNotMatch(await container.run('ip', 'link'), /eth0/);
  },
);

shared.test('annotations restrict a pod but not its probes, and changed labels apply', async (node) => {
  const annotations = { 'weir.ingress': `${IN_SHOP}+k8s:role=reader:80` };
  const db = await startPod(kube, node, { metadata: { name: 'db', annotations } });
  await expectVerdict(node, client, db, false);
  assert.deepEqual(
    [await reaches(node.machine, db.urls[0]), await reaches(outside, db.urls[0])],
    [true, false],
  );
  await patchPod(kube, client, { labels: { role: 'reader' } });
  await expectLabel(node, client, 'k8s:role=reader');
  await expectVerdict(node, client, db, true);
  await patchPod(kube, db, { annotations: { 'weir.ingress': 'all:x' } });
  await eventually(async () =>
    assert.match(await statusOf(node), /Warning.*shop\/db: annotation weir.ingress/),
  );
  await expectVerdict(node, client, db, false);
  await eventually(async () =>
    assert.match(await kube.request('GET', '/api/v1/namespaces/shop/events'), /InvalidAnnotation/),
  );
  await patchPod(kube, db, { annotations: { 'weir.ingress': 'all' }, labels: { closed: 'yes' } });
  await importRules(node, [{ endpointSelector: { matchLabels: { 'k8s:closed': 'yes' } }, ingress: [{}] }]);
  await expectLabel(node, db, 'k8s:closed=yes');
  await expectVerdict(node, client, db, false);
});

shared.test('a label of a rollout becomes part of the identity when a rule names it', async (node) => {
  const endpointSelector = { matchLabels: { 'k8s:pod-template-hash': '5d9' } };
  await importRules(node, [{ labels: ['for=hash'], endpointSelector, ingress: [{}] }]);
  await expectLabel(node, web, 'k8s:pod-template-hash=5d9');
  await expectVerdict(node, client, web, false);
  await node.weir('policy', 'delete', 'for=hash');
});

shared.test('containers of a Docker host and pods reach each other by labels', async (node) => {
  const other = cluster.hosts[1]!;
  await until('Docker has the network', async () => (await other.docker('network', 'ls')).includes(NETWORK));
  const labels = [
    'weir.ingress=app=client:80',
    'role=shop',
    'k8s:app=web',
    IN_SHOP,
    'io.kubernetes.pod.namespace=shop',
  ];
  const address = await start(other, 'legacy', { network: NETWORK, labels });
  await until('the client reaches the container', () => client.container.reaches(`http://${address}`));
  assert.equal(await web.container.reaches(`http://${address}`), false);
  const ofPods = await startPod(kube, node, {
    metadata: { name: 'of-pods', annotations: { 'weir.ingress': `${IN_SHOP}, k8s:app=web, client` } },
  });
  const ofDocker = await startPod(kube, node, {
    metadata: { name: 'of-docker', annotations: { 'weir.ingress': 'legacy:80' } },
  });
  await eventually(async () =>
    assert.deepEqual(
      [...(await reachable(other, 'legacy', [ofPods.urls[0], ofDocker.urls[0]]))],
      [ofDocker.urls[0]],
    ),
  );
  const namesake = await startPod(kube, node, { metadata: { name: 'legacy' } });
  await expectVerdict(node, namesake, ofDocker, false);
});

shared.test('a container of another network reaches a pod only if rules of both allow it', async (node) => {
  await node.docker('network', 'create', ...DRIVERS, 'back');
  await start(node, 'plain', { network: 'back', labels: ['tier=back'] });
  const egress = `weir.egress=weir:network=kubernetes+${IN_SHOP}+k8s:app=web:80`;
  await start(node, 'worker', { network: 'back', labels: ['tier=back', egress] });
  const verdicts = async (name: string): Promise<boolean[]> => [
    (await reachable(node, name, [web.urls[0]])).size > 0,
    await traces(node, name, `shop/${web.name}`),
  ];
  assert.deepEqual(await verdicts('worker'), [false, false]);
  const ingress = [
    { fromEndpoints: [{ matchLabels: { 'weir:network': 'back', 'container:tier': 'back' } }] },
  ];
  const endpointSelector = {
    matchLabels: { 'k8s:io.cilium.k8s.namespace.labels.team': 'a', 'k8s:app': 'web' },
  };
  await importRules(node, [{ labels: ['for=back'], endpointSelector, ingress }]);
  assert.deepEqual(
    [await verdicts('worker'), await verdicts('plain')],
    [
      [true, true],
      [false, false],
    ],
  );
  await node.weir('policy', 'delete', 'for=back');
});

shared.test('the flows, the history and the suggestions of a Docker host name pods', async () => {
  const other = cluster.hosts[1]!;
  const observed = await other.weir('observe', '--from-namespace', 'shop', '--from-pod', 'shop/web');
  assert.match(observed, / shop\/web-5d9-x:\d+ .* legacy:80 .*DROPPED/);
  await reachable(other, 'legacy', [web.urls[0]]);
  await eventually(async () => {
    const history = await other.run([
      'curl',
      '-s',
      '--unix-socket',
      '/run/weir/weir.sock',
      'http://weir/v1/history',
    ]);
    assert.ok(history.includes('{"kind":"service","name":"web","project":"shop"}'), history);
    assert.ok(history.includes('{"kind":"container","name":"client","project":"shop"}'), history);
  });
  await eventually(async () => {
    const suggested = await other.weir('policy', 'suggest');
    assert.match(suggested, /--name legacy -l weir.ingress=.?weir:name=shop\/client:80/);
    assert.ok(suggested.includes(`${IN_SHOP}+k8s:weir.workload=web:80`), suggested);
    assert.doesNotMatch(suggested, /services:|--name .?shop/);
  });
});

shared.test('CoreDNS behind its ClusterIP answers pods, also with rules on names', async (node) => {
  const other = cluster.hosts[1]!;
  const dns = await startPod(kube, node, { metadata: { name: 'dns', labels: { 'k8s-app': 'kube-dns' } } });
  const corefile = join(node.machine.folder, 'Corefile');
  const zone = `${SITE} api.example other.example\n${web.addresses[0]} web.shop.svc.cluster.local`;
  writeFileSync(corefile, `. {\nhosts /dev/null {\n${zone}\n}\n}\n`);
  node.machine.background(dns.container.command(kubeProgram('coredns'), '-conf', corefile));
  const ports = ['UDP', 'TCP'].map((protocol) => ({ name: protocol.toLowerCase(), protocol, port: 53 }));
  const metadata = { name: 'dns', labels: { 'kubernetes.io/service-name': 'dns' } };
  await kube.request('POST', '/api/v1/namespaces/shop/services', {
    metadata,
    spec: { clusterIP: CLUSTER_DNS, ports },
  });
  await kube.request('POST', '/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices', {
    metadata,
    addressType: 'IPv4',
    ports,
    endpoints: [{ addresses: [dns.addresses[0]], nodeName: 'node1' }],
  });
  const usurper = await start(other, 'usurper', {
    network: NETWORK,
    flags: ['--network-alias', 'api.example'],
  });
  await until('the container has a name', async () => (await dig(node, client, 'usurper.weir')) === usurper);
  await until('CoreDNS answers', async () => (await dig(node, client, 'other.example')) === SITE);
  const searches = ['shop.svc.cluster.local', 'svc.cluster.local'];
  const restricted = (name: string, egress: string): Promise<LabPod> =>
    startPod(kube, node, {
      metadata: { name, annotations: { 'weir.egress': egress } },
      runtimeConfig: { dns: { Servers: [CLUSTER_DNS], Searches: searches } },
    });
  const [named, closed] = [await restricted('named', 'api.example:80'), await restricted('closed', 'none')];
  const inside = await restricted('inside', 'app=web:80, k8s-app=kube-dns:53');
  const resolver = `nameserver ${CLUSTER_DNS}\nsearch ${searches.join(' ')}\noptions ndots:5\n`;
  const gets = async ({ container }: LabPod, url: string): Promise<boolean> => {
    const curl = container.command('curl', '-s', '--noproxy', '*', '--connect-timeout', '3', url);
    return (await node.attempt(withResolver(resolver, curl))).code === 0;
  };
  assert.equal(await gets(named, `http://${SITE}`), false);
  await until('the allowed name is reached', () => gets(named, 'http://api.example'));
  await until('the name of a Service resolves', () => gets(inside, 'http://web'));
  for (const protocol of ['+notcp', '+tcp']) {
    for (const pod of [client, named]) assert.equal(await dig(node, pod, protocol, 'api.example'), SITE);
    assert.notEqual(await dig(node, named, protocol, 'other.example'), SITE);
  }
  assert.equal(await dig(node, closed, 'api.example'), 'no response');
});

shared.test(
  'labels survive without the API server, and changes during a stop of the agent apply',
  async (node) => {
    await node.killAgent();
    await patchPod(kube, client, { labels: { app: 'changed' } });
    await kube.request('PATCH', '/api/v1/namespaces/shop', { metadata: { labels: { team: 'b' } } });
    const legacy = `http://${await addressOf(cluster.hosts[1]!, 'legacy', NETWORK)}`;
    assert.ok(await client.container.reaches(legacy));
    await cluster.startAgent(0);
    await expectLabel(node, client, 'k8s:app=changed');
    await expectLabel(node, web, 'k8s:io.cilium.k8s.namespace.labels.team=b');
    await until('the container refuses the pod', async () => !(await client.container.reaches(legacy)));
    const before = await labelsOf(node, client);
    await kube.stopApiServer();
    await cluster.restartAgent(0);
    assert.deepEqual(await labelsOf(node, client), before);
    await expectVerdict(node, client, web, true);
  },
);
