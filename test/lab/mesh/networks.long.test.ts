/**
 * Mesh networks of one cluster: subnets, routes and the end of connections. The test writes the settings of the mesh into
 * etcd, with a peer that has no hosts, so that it controls the order in which a host learns them.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { ClusterLab } from '../cluster-lab.ts';
import { CniContainer } from '../cni.ts';
import { addressOf, IMAGE, start } from '../containers.ts';
import { DRIVER } from '../driver.ts';
import type { LabHost } from '../host.ts';
import { type api, cidrContains, eventually, MESH_KEYS, meshRanges, parseCidr } from '../lab-test.ts';
import { create, hasNetwork } from '../network-tests.ts';
import { until } from '../run.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };
const US = { name: 'us', cidr: '10.222.0.0/16', index: 1, secret: 'a'.repeat(43), addresses: [] };
const [FAR, FAR6] = ['10.222.0.9', meshRanges(US)[1].replace('/48', '9')];
const MESH = ['-o', 'weir.span=mesh'];

let cluster: ClusterLab;
let one: LabHost;
let two: LabHost;

before(async () => {
  cluster = await ClusterLab.start('meshnet1', 'meshnet2');
  [one, two] = [cluster.hosts[0]!, cluster.hosts[1]!];
  await cluster.prepare();
});
after(() => cluster[Symbol.asyncDispose]());

/** Sets a key of the cluster, or deletes it. */
async function write(key: string, value?: object): Promise<void> {
  const body = JSON.stringify({
    key: btoa(`/weir/default/${key}`),
    value: value && btoa(JSON.stringify(value)),
  });
  const url = `${cluster.flags.at(-1)}/v3/kv/${value === undefined ? 'deleterange' : 'put'}`;
  await cluster.router.run(['curl', '-sf', '--noproxy', '*', '-d', body, url]);
}

async function subnetsOf(host: LabHost, network: string): Promise<string[]> {
  const format = '{{range .IPAM.Config}}{{.Subnet}} {{end}}';
  return (await host.docker('network', 'inspect', '-f', format, network)).trim().split(' ');
}

function isOwn(prefix: string): boolean {
  return meshRanges(EU).some((range) => cidrContains(parseCidr(range), parseCidr(prefix)));
}

async function inside(container: string, ...command: string[]): Promise<string[]> {
  const sandbox = await one.docker('inspect', '-f', '{{.NetworkSettings.SandboxKey}}', container);
  return ['nsenter', `--net=${sandbox}`, ...command];
}

/** Asserts that a container sends to the peer from its address on a network. */
async function assertSource(container: string, network: string, family: 4 | 6 = 4): Promise<void> {
  const route = await one.run(await inside(container, 'ip', 'route', 'get', family === 4 ? FAR : FAR6));
  assert.equal(/src (\S+)/.exec(route)?.[1], await addressOf(one, container, network, family));
}

async function status(): Promise<api.Status> {
  return JSON.parse((await one.attemptWeir('status', '-o', 'json')).stdout) as api.Status;
}

test('a mesh network is refused before the cluster has a range', async () => {
  await assert.rejects(create(one, 'shop', ...MESH), /weir mesh init.*MESH_REQUIRED/);
});

test('a mesh network gets subnets of the mesh ranges on each host, and other networks do not', async () => {
  await write(MESH_KEYS.self, EU);
  await eventually(() => create(one, 'shop', ...MESH, '--ipv6'));
  const subnets = await subnetsOf(one, 'shop');
  assert.deepEqual([subnets[0], subnets.map(isOwn)], ['10.221.0.0/22', [true, true]]);
  await until('the other host has the network', () => hasNetwork(two, 'shop'));
  assert.deepEqual((await subnetsOf(two, 'shop')).toSorted(), subnets.toSorted());
  await create(one, 'plain', '--ipv6');
  await create(one, 'wide', '-o', 'weir.span=cluster');
  await one.weir('network', 'create', '--span', 'cluster', 'wider');
  await one.weir('network', 'create', '--span', 'mesh', '--internal', 'inner');
  const all = await Promise.all(['plain', 'wide', 'wider', 'inner'].map((name) => subnetsOf(one, name)));
  assert.deepEqual(all.flat().map(isOwn), [false, false, false, false, true]);
  assert.match(await one.weir('network', 'list'), /^shop .* 1392 +0 +mesh$/m);
});

test('Compose creates a mesh network, and a network of the cluster beside it', async () => {
  const file = join(one.machine.folder, 'compose.yaml');
  const spanning = (span: string): object => ({
    driver: DRIVER,
    ipam: { driver: DRIVER },
    driver_opts: { 'weir.span': span },
  });
  const services = { web: { image: IMAGE, command: ['sleep', '600'], networks: ['front', 'back'] } };
  writeFileSync(
    file,
    JSON.stringify({ services, networks: { front: spanning('mesh'), back: spanning('cluster') } }),
  );
  await one.compose('-p', 'app', '-f', file, 'up', '-d');
  const [subnet = ''] = await subnetsOf(one, 'app_front');
  assert.ok(isOwn(subnet));
  assert.ok(cidrContains(parseCidr(subnet), await addressOf(one, 'app_web_1', 'app_front')));
  await until('the other host has the network', () => hasNetwork(two, 'app_back'));
  if ((await one.dockerdMajor()) >= 28)
    assert.deepEqual((await subnetsOf(one, 'app_back')).map(isOwn), [false]);
});

test('a --subnet has to be inside the range for a mesh network, and outside for others', async () => {
  await create(one, 'fixed', ...MESH, '--subnet', '10.221.128.0/24');
  await assert.rejects(create(one, 'x', ...MESH, '--subnet', '10.99.0.0/24'), /MESH_SUBNET/);
  await assert.rejects(create(one, 'x', '--subnet', '10.221.129.0/24'), /the range of mesh networks/);
});

test('running containers get routes to a new peer, and the host sends nothing to its range', async () => {
  await start(one, 'early', { network: 'plain' });
  await one.docker('network', 'connect', 'shop', 'early');
  await write(`${MESH_KEYS.peers}us`, US);
  await eventually(() => assertSource('early', 'shop'));
  await assertSource('early', 'shop', 6);
  for (const address of [FAR, FAR6])
    await assert.rejects(one.run(['ip', 'route', 'get', address]), /No route to host/);
  await assert.rejects(create(one, 'x', '--subnet', '10.222.1.0/24'), /the range of cluster us/);
});

test('a new container has its routes at once, also on an internal network and in another runtime', async () => {
  for (const network of ['inner', 'shop'])
    assert.match(
      await one.docker('run', '--rm', '--network', network, IMAGE, 'ip', 'route'),
      /10\.222\.0\.0\/16 via 10\.221\./,
    );
  const container = await CniContainer.create(one.machine, 'other');
  await container.add({ network: 'inner' });
  assert.match(await container.run('ip', 'route', 'get', FAR), /src 10\.221\./);
});

test('the routes move with the mesh networks of a container that is also on a bridge', async () => {
  await one.docker('create', '--name', 'many', '--stop-timeout', '0', IMAGE, 'sleep', '600');
  for (const network of ['inner', 'fixed']) await one.docker('network', 'connect', network, 'many');
  await one.docker('start', 'many');
  for (const [gone, left] of [
    ['inner', 'fixed'],
    ['fixed', 'inner'],
  ] as const) {
    await one.docker('network', 'disconnect', gone, 'many');
    await assertSource('many', left);
    await one.docker('network', 'connect', gone, 'many');
  }
  assert.equal((await status()).components['endpoints']?.state, 'ok');
});

test('status warns of a route that overlaps the range of a peer', async () => {
  const route = ['10.222.7.0/24', 'via', '192.168.80.9'];
  await one.run(['ip', 'route', 'add', ...route]);
  assert.match(
    (await status()).components['mesh ranges']?.message ?? '',
    /cluster us overlaps route 10\.222\.7\.0\/24/,
  );
  await one.run(['ip', 'route', 'delete', ...route]);
  assert.equal((await status()).components['mesh ranges'], undefined);
});

test('sockets end and the range stays closed if the peer leaves while the agent is down', async () => {
  // the container plays the peer itself, so that a connection to that range is established
  await one.run(await inside('early', 'ip', 'address', 'add', FAR, 'dev', 'lo'));
  const wait = `const socket = require('net').connect(80, '${FAR}').resume().on('error', ({ code }) => console.log(code))`;
  const ended = one.run(await inside('early', process.execPath, '-e', wait));
  await eventually(async () => assert.match(await one.run(await inside('early', 'ss', '-Htn')), /ESTAB/));
  await one.killAgent();
  await write(`${MESH_KEYS.peers}us`);
  await cluster.startAgent(0);
  assert.match(await ended, /ECONNABORTED|ECONNRESET/);
  await one.run(await inside('early', 'ip', 'address', 'delete', `${FAR}/32`, 'dev', 'lo'));
  await cluster.restartAgent(0);
  await assertSource('early', 'shop');
  await assert.rejects(one.run(['ip', 'route', 'get', FAR]), /No route to host/);
  await assert.rejects(create(one, 'x', '--subnet', '10.222.1.0/24'), /disconnected cluster us/);
});

test('a host creates the copy of a mesh network without knowing the range', async () => {
  await two.killAgent();
  await create(one, 'late', ...MESH);
  await write(MESH_KEYS.self);
  await cluster.startAgent(1);
  await until('the other host has the network', () => hasNetwork(two, 'late'));
  await write(MESH_KEYS.self, EU);
});

test('mesh networks and closed ranges survive a reboot', async () => {
  const before = await subnetsOf(one, 'shop');
  await one.reboot();
  await cluster.startAgent(0);
  await one.startDockerd();
  await one.docker('start', 'early');
  assert.deepEqual(await subnetsOf(one, 'shop'), before);
  await assertSource('early', 'shop');
  await assert.rejects(one.run(['ip', 'route', 'get', FAR]), /No route to host/);
});
