/** Services and host ports beside what nodes often run: k3s's ServiceLB, NodeLocal DNSCache, a resolver, and Docker. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { kubeProgram, peer } from '../support/peers.ts';
import { addressIn, CniContainer } from './cni.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { debianProgram } from './debian-program.ts';
import { LabHost } from './host.ts';
import { kubeProxyCommand } from './kube-node.ts';
import { NETWORK } from './kube-pod.ts';
import { Client, datagramTo, serverNamed, serviceObject, sliceObject } from './kube-services.ts';
import { LabKubernetes } from './kube.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

/** The third node has kube-proxy and the plugin portmap in place of weir. */
const [NODE1, NODE2, CONTROL, OUTSIDE] = ['192.168.80.1', '192.168.80.2', '192.168.80.3', '192.168.80.9'];
const CLUSTER_DNS = '10.96.0.10';

interface Pod {
  address: string;
  node: string;
  container: CniContainer;
  client: Client;
  stop: () => Promise<unknown>;
}

let segment: Lan;
let kube: LabKubernetes;
let world: LabNamespace;
let control: LabNamespace;
const hosts: LabHost[] = [];

async function startPod(
  at: number,
  metadata: { name: string; [key: string]: unknown },
  runtimeConfig = {},
): Promise<Pod> {
  const [{ machine }, node, { name, namespace = 'default' }] = [hosts[at]!, `node${at + 1}`, metadata];
  const spec = { nodeName: node, containers: [{ name: 'main', image: 'lab' }] };
  const created = await kube.request('POST', `/api/v1/namespaces/${String(namespace)}/pods`, {
    metadata,
    spec,
  });
  const { uid } = (JSON.parse(created) as { metadata: { uid: string } }).metadata;
  const args = `K8S_POD_NAMESPACE=${String(namespace)};K8S_POD_NAME=${name};K8S_POD_UID=${uid}`;
  const call = { network: NETWORK, args, config: { runtimeConfig } };
  const container = await CniContainer.create(machine, name);
  const address = addressIn(await container.add(call));
  machine.background(container.command(...serverNamed(name)));
  const client = new Client(machine, container.command());
  return { address, node, container, client, stop: () => container.succeed('DEL', call) };
}

/** Starts a pod that forwards a host port with rules of its own, as those of ServiceLB do. */
async function startSvclb(at: number, name: string, port: number, target: string): Promise<Pod> {
  const pod = await startPod(at, { name }, { portMappings: [{ hostPort: port, containerPort: port }] });
  await pod.container.run('sysctl', 'net.ipv4.ip_forward=1');
  for (const rule of [
    `PREROUTING -p tcp --dport ${port} -j DNAT --to ${target}`,
    'POSTROUTING -j MASQUERADE',
  ])
    await pod.container.run('iptables', '-t', 'nat', '-I', ...rule.split(' '));
  return pod;
}

async function setAddresses(service: string, addresses: string[]): Promise<void> {
  const status = { loadBalancer: { ingress: addresses.map((ip) => ({ ip, ipMode: 'VIP' })) } };
  await kube.request('PATCH', `/api/v1/namespaces/default/services/${service}/status`, { status });
}

function gets(client: Client, place: string, wanted: string): Promise<void> {
  return eventually(async () => assert.equal(await client.answers(place), wanted, place));
}

function resolves(client: Client, server: string, wanted: string): Promise<void> {
  return eventually(async () => assert.equal(await client.run(datagramTo(server)), wanted, server));
}

function isOk(host: LabHost): Promise<void> {
  return eventually(async () => {
    const { stdout } = await host.attemptWeir('status', '-o', 'json');
    const lines = Object.entries((JSON.parse(stdout) as api.Status).components);
    assert.deepEqual(
      lines.filter(([name, { state }]) => name.startsWith('kubernetes') && state !== 'ok'),
      [],
    );
  });
}

/** Answers on port 53 of one address with a name, by UDP and by HTTP. */
function resolverAt(address: string, name: string): string[] {
  const script = `
    const [, address, name] = process.argv;
    require('http').createServer((_, response) => response.end(name)).listen(53, address);
    const udp = require('dgram').createSocket('udp4').bind(53, address);
    udp.on('message', (_, from) => udp.send(name, from.port, from.address));`;
  return [process.execPath, '-e', script, address, name];
}

async function install(at: number): Promise<void> {
  const { folder } = hosts[at]!.machine;
  const folders = ['--bin-dir', join(folder, 'cni/bin'), '--conf-dir', join(folder, 'cni/net.d')];
  await hosts[at]!.weir(
    'kubernetes',
    'install',
    '--kubeconfig',
    kube.kubeconfig,
    '--subnet=fd44::/64',
    ...folders,
  );
}

async function addNode(name: string, address: string): Promise<void> {
  const status = { addresses: [{ type: 'InternalIP', address }] };
  await kube.request('POST', '/api/v1/nodes', { metadata: { name }, status });
}

async function dockerReaches({ address }: Pod, name: string): Promise<void> {
  const curl = [
    'curl',
    '-sS',
    '--noproxy',
    '*',
    '--retry',
    '5',
    '--retry-all-errors',
    `http://${address}:8080`,
  ];
  assert.equal(await hosts[0]!.docker('run', '--rm', '--network', NETWORK, IMAGE, ...curl), name);
}

describe('Kubernetes beside other programs', () => {
  let web: Pod;
  let near: Pod;
  let far: Pod;
  let outside: Client;

  before(async () => {
    segment = await Lan.start('beside-lan');
    world = await segment.neighbour('beside-world', `${OUTSIDE}/24`);
    control = await segment.neighbour('beside-control', `${CONTROL}/24`);
    await control.run(['ip', 'route', 'add', 'default', 'via', OUTSIDE]);
    outside = new Client(world);
    kube = await LabKubernetes.start(world, { address: OUTSIDE, hasControllers: true });
    for (const [at, address] of [NODE1, NODE2].entries()) {
      const lan = { segment, gateway: OUTSIDE, address: `${address}/24` };
      hosts.push(await LabHost.start({ name: `beside${at + 1}`, lan, isWithoutDocker: at > 0 }));
      await hosts[at]!.agent(['--node-name', `node${at + 1}`]);
    }
    await importLabImage(hosts[0]!);
    await addNode('node1', NODE1);
    await kube.apply(await hosts[0]!.weir('kubernetes', 'install'));
    await kube.flagsOfAccount('weir');
    await install(0);
  });
  after(async () => {
    for (const host of hosts) await host[Symbol.asyncDispose]();
    await segment?.[Symbol.asyncDispose]();
  });

  test('Docker has the network on a single node, and pods keep it when Docker prunes it', async () => {
    const host = hosts[0]!;
    const isInDocker = async (): Promise<boolean> => (await host.docker('network', 'ls')).includes(NETWORK);
    const first = await startPod(0, { name: 'first' });
    await dockerReaches(first, 'first');
    await host.docker('network', 'prune', '--force');
    assert.match((await host.attemptWeir('status')).stdout, /Docker lacks the network kubernetes/);
    await gets(new Client(host.machine), `${first.address}:8080`, 'first');
    await first.stop();
    await until('Docker has the network again', isInDocker);
    await host.docker('network', 'prune', '--force');
    await until('it returns without pods', isInDocker);
    await host.weir('network', 'delete', NETWORK);
    assert.deepEqual(await host.weirJson('network', 'list'), []);
    await install(0);
    web = await startPod(0, { name: 'web' });
    await dockerReaches(web, 'web');
    const spanning = [
      'network',
      'create',
      '-d',
      'weir',
      '--ipam-driver',
      'weir',
      '-o',
      'weir.span=cluster',
      'other',
    ];
    await assert.rejects(host.docker(...spanning), /NO_CLUSTER/);
  });

  test('that network spans a later cluster while its pods run', async () => {
    await hosts[0]!.weir('cluster', 'init');
    const [, token = ''] = /cluster join (\S+)/.exec(await hosts[0]!.weir('cluster', 'token')) ?? [];
    await hosts[1]!.weir('cluster', 'join', token);
    await addNode('node2', NODE2);
    await install(1);
    [near, far] = [await startPod(0, { name: 'near' }), await startPod(1, { name: 'far' })];
    await gets(far.client, `${web.address}:8080`, 'web');
    await dockerReaches(far, 'far');
    for (const host of hosts) await isOk(host);
  });

  test('a pod gets host port 53 beside a resolver on 127.0.0.53, which keeps its clients', async () => {
    const host = hosts[1]!;
    const local = new Client(host.machine);
    const resolver = host.machine.background(resolverAt('127.0.0.53', 'stub'));
    await resolves(local, '127.0.0.53', 'stub');
    const portMappings = ['udp', 'tcp'].map((protocol) => ({ hostPort: 53, containerPort: 8080, protocol }));
    const pod = await startPod(1, { name: 'hole' }, { portMappings });
    const works = async (): Promise<void> => {
      const ways = [
        [outside, NODE2, 'hole'],
        [far.client, NODE2, 'hole'],
        [local, '127.0.0.1', 'hole'],
        [local, '127.0.0.53', 'stub'],
      ] as const;
      for (const [client, address, name] of ways) {
        await resolves(client, address, name);
        await gets(client, `${address}:53`, name);
      }
    };
    await works();
    await host.killAgent();
    await host.agent(['--node-name', 'node2']);
    await works();
    await pod.stop();
    const other = host.machine.background(resolverAt(NODE2, 'public'));
    await resolves(outside, NODE2, 'public');
    await assert.rejects(startPod(1, { name: 'second' }, { portMappings }), /port 53\/udp is in use by/);
    for (const each of [resolver, other]) each.kill('SIGKILL');
  });

  test("ServiceLB's pods forward clients until the Service has the nodes' addresses, as with kube-proxy", async () => {
    const clusterIP = '10.96.1.1';
    await kube.apply([serviceObject('lb', { type: 'LoadBalancer', clusterIP }), sliceObject('lb', [web])]);
    await startSvclb(0, 'svclb1', 80, `${clusterIP}:80`);
    const svclb = await startSvclb(1, 'svclb2', 80, `${clusterIP}:80`);
    await gets(outside, `${NODE2}/client`, svclb.address);
    await setAddresses('lb', [NODE1, NODE2, CONTROL]);
    for (const node of [NODE1, NODE2]) {
      await gets(outside, `${node}/client`, OUTSIDE);
      for (const client of [near.client, far.client, new Client(hosts[0]!.machine)])
        await gets(client, node, 'web');
    }
    for (const host of hosts) await isOk(host);
    await svclb.stop();
    await startSvclb(1, 'svclb-again', 80, `${clusterIP}:80`);
    await gets(outside, NODE2, 'web');
    await isOk(hosts[1]!);
  });

  test("with externalTrafficPolicy Local, ServiceLB's pod forwards to the node port", async () => {
    const ports = [{ name: 'http', port: 81, nodePort: 30081 }];
    const spec = { type: 'LoadBalancer', externalTrafficPolicy: 'Local', ports };
    await kube.apply([serviceObject('local', spec), sliceObject('local', [web, far])]);
    const svclb = await startSvclb(1, 'svclb-local', 81, `${NODE2}:30081`);
    await gets(outside, `${NODE2}:81/client`, svclb.address);
    await setAddresses('local', [NODE2]);
    await gets(outside, `${NODE2}:81/client`, OUTSIDE);
    assert.equal(await outside.answers(`${NODE2}:81`, 10), 'far');
    for (const host of hosts) await isOk(host);
  });

  test('with kube-proxy and portmap, a load balancer comes before a host port too', async () => {
    const plugins = peer('containernetworking-plugins');
    const input = JSON.stringify({
      cniVersion: '1.0.0',
      name: 'control',
      type: 'portmap',
      runtimeConfig: { portMappings: [{ hostPort: 80, containerPort: 8081, protocol: 'tcp' }] },
      prevResult: { cniVersion: '1.0.0', ips: [{ address: `${CONTROL}/24` }] },
    });
    const variables = [
      'CNI_COMMAND=ADD',
      'CNI_CONTAINERID=a',
      'CNI_IFNAME=eth0',
      'CNI_NETNS=/none',
      'CNI_PATH=/',
    ];
    control.background(serverNamed('host port', 8081));
    control.background(serverNamed('endpoint'));
    await control.run(['env', ...variables, join(plugins, 'usr/lib/cni/portmap')], { input });
    await gets(outside, CONTROL, 'host port');
    await addNode('node3', CONTROL);
    control.background(kubeProxyCommand(kube, { name: 'node3', mode: 'iptables', folder: control.folder }));
    await kube.apply([sliceObject('lb', [{ address: CONTROL }])]);
    await gets(outside, CONTROL, 'endpoint');
  });

  test('a ClusterIP on an interface is served, and a cache on it gets the clients of its node', async () => {
    await world.run(['ip', 'route', 'add', CLUSTER_DNS, 'via', CONTROL]);
    await kube.apply([
      serviceObject('dns', { clusterIP: CLUSTER_DNS }),
      sliceObject('dns', [{ address: CONTROL }]),
    ]);
    const { machine } = hosts[1]!;
    const shell = (script: string) =>
      Promise.all([machine, control].map((each) => each.run(['sh', '-ec', script])));
    const [onNode, others] = [
      [new Client(machine), far.client, outside],
      [near.client, new Client(hosts[0]!.machine)],
    ];
    const expectAnswers = async (local: string): Promise<void> => {
      for (const client of onNode) await resolves(client, CLUSTER_DNS, local);
      for (const client of others) await resolves(client, CLUSTER_DNS, 'endpoint');
    };
    await shell(
      `ip link add nodelocaldns type veth; ip addr add 169.254.20.10/32 dev nodelocaldns; ip addr add ${CLUSTER_DNS}/32 dev nodelocaldns`,
    );
    await eventually(async () =>
      assert.match(await hosts[0]!.weir('bpf', 'ipcache', 'list'), /169\.254\.20\.10/),
    );
    await expectAnswers('endpoint');
    const caches = [machine, control].map((each) => each.background(resolverAt(CLUSTER_DNS, 'cache')));
    machine.background(resolverAt('169.254.20.10', 'link-local'));
    const rules = [
      `PREROUTING -d ${CLUSTER_DNS} -p udp --dport`,
      `OUTPUT -d ${CLUSTER_DNS} -p udp --dport`,
      `OUTPUT -s ${CLUSTER_DNS} -p udp --sport`,
    ];
    await shell(rules.map((rule) => `iptables -t raw -A ${rule} 53 -j NOTRACK`).join(';'));
    await expectAnswers('cache');
    await resolves(far.client, '169.254.20.10', 'link-local');
    await kube.request('DELETE', '/api/v1/nodes/node3');
    for (const host of hosts) await isOk(host);
    for (const cache of caches) cache.kill('SIGKILL');
    await shell('iptables -t raw -F; ip link delete nodelocaldns');
    onNode.pop(); // conntrack has the flow of this port
    await expectAnswers('endpoint');
  });

  test('names in weir.egress resolve with a CoreDNS on another node that admits only pods', async () => {
    const dns = await startPod(0, {
      name: 'coredns',
      namespace: 'kube-system',
      labels: { 'k8s-app': 'kube-dns' },
    });
    world.background(serverNamed('site'));
    const corefile = join(hosts[0]!.machine.folder, 'Corefile');
    writeFileSync(corefile, `. {\nhosts /dev/null {\n${OUTSIDE} api.example other.example\n}\n}\n`);
    hosts[0]!.machine.background(dns.container.command(kubeProgram('coredns'), '-conf', corefile));
    const ports = ['UDP', 'TCP'].map((protocol) => ({ name: protocol.toLowerCase(), protocol, port: 53 }));
    const spec = { podSelector: {}, ingress: [{ from: [{ namespaceSelector: {} }] }] };
    await kube.apply([
      serviceObject('dns', { clusterIP: CLUSTER_DNS, ports }),
      { ...sliceObject('dns', [dns]), ports },
      {
        apiVersion: 'networking.k8s.io/v1',
        kind: 'NetworkPolicy',
        metadata: { name: 'dns', namespace: 'kube-system' },
        spec,
      },
    ]);
    const dig = (client: Client, ...query: string[]): Promise<string> =>
      client.run(debianProgram('dig', `@${CLUSTER_DNS}`, '+short', '+tries=1', '+time=2', ...query));
    await until('a pod gets an answer', async () => (await dig(far.client, 'api.example')) === OUTSIDE);
    await until(
      'its node gets none',
      async () => (await dig(new Client(hosts[1]!.machine), 'api.example')) !== OUTSIDE,
    );
    const metadata = { name: 'named', annotations: { 'weir.egress': 'api.example:8080' } };
    const named = await startPod(1, metadata, { dns: { Servers: [CLUSTER_DNS] } });
    for (const protocol of ['+notcp', '+tcp']) {
      await eventually(async () => assert.equal(await dig(named.client, protocol, 'api.example'), OUTSIDE));
      assert.notEqual(await dig(named.client, protocol, 'other.example'), OUTSIDE);
    }
    await gets(named.client, `${OUTSIDE}:8080`, 'site');
  });
});
