/** A cluster of a host with Docker and one without, with the networks of `weir network` and the files of `weir cni`. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { ClusterLab } from './cluster-lab.ts';
import { addressIn, CniContainer, RELAY, SERVER } from './cni.ts';
import { importLabImage, reaches, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { until } from './run.ts';

const WAIT_MS = 40_000;
let lab: ClusterLab;
let docker: LabHost;
let bare: LabHost;

before(async () => {
  lab = await ClusterLab.start('with-docker', 'bare');
  [docker, bare] = lab.hosts as [LabHost, LabHost];
  await bare.stopDockerd();
  await bare.run(['rm', '-f', '/run/docker.sock']);
  await importLabImage(docker);
  for (const index of [0, 1]) await lab.startAgent(index, []);
});
after(() => lab[Symbol.asyncDispose]());

async function hasNetworks(host: LabHost, ...wanted: string[]): Promise<void> {
  await until(
    `${host.machine.name} has the networks [${wanted.join()}]`,
    async () => {
      const networks = await host.weirJson<api.Network[]>('network', 'list');
      return (
        networks
          .map(({ name, runtime }) => `${name}:${runtime}`)
          .toSorted()
          .join() === wanted.join()
      );
    },
    WAIT_MS,
  );
}

async function isHealthy(host: LabHost): Promise<void> {
  const isOk = async (): Promise<boolean> => (await host.weirJson<api.Status>('status')).state === 'ok';
  await until('the status is Ok', isOk, WAIT_MS).catch(async () =>
    assert.fail((await host.attemptWeir('status')).stdout),
  );
}

async function refuses(host: LabHost, command: string, message: RegExp): Promise<void> {
  const { code, stderr } = await host.attemptWeir(...command.split(' '));
  assert.notEqual(code, 0);
  assert.match(stderr, message);
  assert.equal(stderr.trim().split('\n').length, 1);
}

/** Returns the flags that keep `weir cni install` within the host's own folder. */
function folders({ machine }: LabHost): string[] {
  return ['bin', 'conf', 'netavark'].flatMap((kind) => [`--${kind}-dir`, `${machine.folder}/cni/${kind}`]);
}

test('a host without Docker is healthy, and its commands work', async () => {
  await isHealthy(bare);
  await bare.weir('firewall', 'status');
  const report = await bare.run(['sh', '-c', 'cd "$0" && "$1" bugtool', bare.machine.folder, WEIR]);
  assert.match(report, /\.tar/);
  await refuses(bare, 'network create --span cluster wide', /belongs to no cluster/);
  await refuses(bare, `cni install ${folders(bare).join(' ')} shop`, /weir network create shop/);
});

test("weir network creates its own networks beside Docker's, and deletes both kinds", async () => {
  const flags = '--subnet 10.98.0.0/24 --subnet fd98::/64 --gateway 10.98.0.9 --ip-range 10.98.0.128/25';
  const own = await docker.weirJson<api.Network>('network', 'create', ...flags.split(' '), 'own');
  assert.deepEqual(own.gateways, ['10.98.0.9', 'fd98::1']);
  await docker.docker('network', 'create', ...DRIVERS, 'theirs');
  await docker.docker('network', 'create', '--subnet', '10.97.0.0/24', 'bridged');
  await refuses(docker, 'network create theirs', /exists already/);
  await refuses(docker, 'network create --subnet 10.98.0.0/25 other', /overlap/);
  await refuses(docker, 'network create --subnet 10.97.0.0/24 other', /overlap/);
  await hasNetworks(docker, 'own:weir', 'theirs:docker');
  await start(docker, 'idle', { network: 'theirs' });
  await refuses(docker, 'network delete theirs', /has containers: idle/);
  await docker.docker('stop', 'idle');
  await refuses(docker, 'network delete theirs', /stopped containers/);
  await remove(docker, 'idle');
  await until(
    'both are deleted',
    async () => (await docker.attemptWeir('network', 'rm', 'theirs', 'own')).code === 0,
  );
  assert.deepEqual(await docker.weirJson('ipam', 'list'), []);
  assert.match(await docker.run(['cat', '/var/lib/weir/audit.log']), /network\.create.*\n.*network\.delete/s);
});

test('a spanned network of either host appears on both', async () => {
  const [, token = ''] = /cluster join (\S+)/.exec(await bare.weir('cluster', 'init')) ?? [];
  await docker.weir('cluster', 'join', token);
  await bare.weir('network', 'create', '--span', 'cluster', '--ipv6', 'wide');
  await docker.weir('network', 'create', '--span', 'cluster', 'back');
  await hasNetworks(docker, 'back:docker', 'wide:docker');
  await hasNetworks(bare, 'back:weir', 'wide:weir');
  for (const host of lab.hosts) await isHealthy(host);
});

for (const network of ['wide', 'back'])
  test(`containers of Docker and CNI share ${network} under one policy, and keep it from deletion`, async () => {
    const labels = ['role=web', 'weir.ingress=role=client:80'];
    const web = await start(docker, 'web', { network, labels });
    await start(docker, 'stranger', { network });
    await refuses(bare, `network delete ${network}`, /has containers on node1/);
    const client = await CniContainer.create(bare.machine, `client-${network}`);
    const other = await CniContainer.create(bare.machine, `other-${network}`);
    const result = await client.add({ network, args: 'role=client;weir.ingress=role=web:80' });
    await other.add({ network });
    const server = bare.machine.background(client.command(...SERVER));
    await until('the client reaches Docker', () => client.reaches(`http://${web}`), WAIT_MS);
    assert.equal(await other.reaches(`http://${web}`), false);
    for (const index of result.ips.keys()) {
      await until(
        'Docker reaches the client',
        () => reaches(docker, 'web', addressIn(result, index)),
        WAIT_MS,
      );
      assert.equal(await reaches(docker, 'stranger', addressIn(result, index)), false);
    }
    const endpoints = await bare.weirJson<api.Endpoint[]>('endpoint', 'list', '--all-hosts');
    assert.deepEqual(
      endpoints.map(({ runtime }) => runtime === 'docker'),
      [false, false, true, true],
    );
    await remove(docker);
    await refuses(docker, `network delete ${network}`, /has containers/);
    server.kill();
    for (const each of [client, other]) await each.succeed('DEL', { network });
  });

test('a host without Docker keeps its networks over a reboot, and renews the installed plugin', async () => {
  await bare.weir('network', 'create', 'local');
  assert.match(
    await bare.weir('cni', 'install', ...folders(bare), 'wide'),
    /90-weir-wide.conflist \(network wide\)/,
  );
  const installed = `${bare.machine.folder}/cni/bin/weir`;
  await bare.run(['sh', '-c', 'echo older >>"$0"', installed]);
  await (await CniContainer.create(bare.machine, 'lost')).add({ network: 'wide' });
  const networks = await bare.weirJson<api.Network[]>('network', 'list');
  await bare.reboot();
  await lab.startAgent(1, []);
  await isHealthy(bare);
  const identify = ({ id, name, subnets }: api.Network): string => `${id} ${name} ${subnets.join()}`;
  const now = await bare.weirJson<api.Network[]>('network', 'list');
  assert.deepEqual(now.map(identify).toSorted(), networks.map(identify).toSorted());
  assert.deepEqual(await bare.weirJson('endpoint', 'list'), []);
  await bare.run(['cmp', RELAY, installed]);
});

test('a spanned network that a host deletes goes on both', async () => {
  const isDeleted = async (): Promise<boolean> =>
    (await bare.attemptWeir('network', 'delete', 'back')).code === 0;
  await until('the other host has released it', isDeleted, WAIT_MS);
  await hasNetworks(docker, 'wide:docker');
  await docker.weir('network', 'create', '--span', 'cluster', 'brief');
  await hasNetworks(bare, 'brief:weir', 'local:weir', 'wide:weir');
  await docker.weir('network', 'delete', 'brief');
  await hasNetworks(bare, 'local:weir', 'wide:weir');
});

test('Docker that is installed later gets the spanned network when its containers have left', async () => {
  const early = await CniContainer.create(bare.machine, 'early');
  await early.add({ network: 'wide' });
  await bare.startDockerd();
  const isReported = async (): Promise<boolean> =>
    /no network in Docker.*early/.test((await bare.attemptWeir('status')).stdout);
  await until('the status names the container', isReported, WAIT_MS);
  await early.succeed('DEL', { network: 'wide' });
  await hasNetworks(bare, 'local:weir', 'wide:docker');
  await hasNetworks(docker, 'wide:docker');
  await isHealthy(bare);
});

test('weir cleanup removes the plugin, its configuration and the interfaces of its containers', async () => {
  const [running, ended] = [
    await CniContainer.create(bare.machine, 'running'),
    await CniContainer.create(bare.machine, 'ended'),
  ];
  for (const each of [running, ended]) await each.add({ network: 'local' });
  await bare.stopDockerd();
  await bare.killAgent();
  await ended.succeed('DEL', { network: 'local' });
  await bare.weir('cleanup');
  assert.doesNotMatch(await running.run('ip', 'link'), /eth0/);
  const left = await bare.attempt([
    'find',
    `${bare.machine.folder}/cni`,
    '/run/weir',
    '/var/lib/weir',
    '-path',
    '*cni*',
  ]);
  assert.equal(left.stdout.trim(), '');
});
