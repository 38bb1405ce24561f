/** Tests one Compose project on two hosts: its identities, and changes of its network. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, reaches, start } from './containers.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const NETWORK = 'shop_default';
const ROUNDS = 9;
let cluster: ClusterLab;
let other: LabHost;

const project = lab(
  async () => {
    cluster = await ClusterLab.start('project1', 'project2');
    other = cluster.hosts[1]!;
    return cluster.hosts[0]!;
  },
  () => cluster.prepare(),
);
after(() => cluster[Symbol.asyncDispose]());

function fileOn(host: LabHost, mtu: number): string {
  const file = join(host.machine.folder, 'compose.json');
  const web = { image: IMAGE, command: ['httpd', '-f'], stop_signal: 'SIGKILL' };
  const driver_opts = { 'weir.span': 'cluster', 'com.docker.network.driver.mtu': String(mtu) };
  const networks = { default: { driver: DRIVER, ipam: { driver: DRIVER }, driver_opts } };
  writeFileSync(file, JSON.stringify({ services: { web }, networks }));
  return file;
}

function compose(host: LabHost, mtu: number, ...command: string[]): Promise<string> {
  return host.compose('-p', 'shop', '-f', fileOn(host, mtu), ...command);
}

async function networksOf(host: LabHost): Promise<string[]> {
  return (await host.docker('network', 'ls', '-q', '-f', `name=${NETWORK}`)).split('\n').filter(Boolean);
}

/** Waits until each host has the network once, with this MTU, and no warning about it. */
async function expectNetwork(mtu: number): Promise<void> {
  for (const host of cluster.hosts)
    await until(`the network has the MTU ${mtu}`, async () => {
      const { stdout } = await host.attemptDocker('network', 'inspect', '-f', '{{.Options}}', NETWORK);
      const status = await host.attemptWeir('status');
      return stdout.includes(`mtu:${mtu}`) && !status.stdout.includes(NETWORK);
    });
}

async function identitiesOf(host: LabHost): Promise<api.Identity[]> {
  const all = await host.weirJson<api.Identity[]>('identity', 'list');
  return all.filter(({ labels }) => labels.includes('container:com.docker.compose.service=web'));
}

async function expectConnected(name = 'shop', client = 'shop_web_1'): Promise<void> {
  const all = await other.weirJson<api.Endpoint[]>('endpoint', 'list');
  const endpoint = all.find(({ network }) => network === `${name}_default`);
  const ping = ['exec', client, 'ping', '-c', '1', '-W', '1', endpoint!.ipv4];
  await until(
    'the hosts are connected',
    async () => (await cluster.hosts[0]!.attemptDocker(...ping)).code === 0,
  );
}

project.test('a service has one identity on both hosts', async (host) => {
  await compose(host, 1400, 'up', '-d');
  await expectNetwork(1400);
  await compose(other, 1400, 'up', '-d');
  await expectConnected();
  for (const each of cluster.hosts)
    assert.deepEqual(
      (await identitiesOf(each)).map(({ endpoints, nodes }) => ({ endpoints, nodes })),
      [{ endpoints: 2, nodes: ['node1', 'node2'] }],
    );
});

for (const [version, program] of Object.entries({
  1: 'docker-compose',
  5: join(peer('compose'), 'bin/docker-compose'),
}))
  project.test(
    `\`down && up\` of Compose ${version} succeeds on one host, and on both at once`,
    async (host) => {
      const run = (on: LabHost, script: string): Promise<string> =>
        on.run(['sh', '-c', script.replaceAll('compose', `${program} -p again -f ${fileOn(on, 1400)}`)], {
          env: { DOCKER_HOST: `unix://${on.dockerSocket}` },
        });
      for (let round = 0; round < ROUNDS; round++) {
        const hosts = round % 3 === 2 ? [host] : cluster.hosts;
        await Promise.all(hosts.map((each) => run(each, 'compose down && compose up -d')));
      }
      await expectConnected('again', await run(host, 'compose ps -q'));
      for (const each of cluster.hosts) await run(each, 'compose down');
      for (const each of cluster.hosts)
        await until('it is removed', async () => !(await each.docker('network', 'ls')).includes('again'));
    },
  );

project.test('a network comes and goes although Compose is attached to another project', async (host) => {
  const attached = other.compose('-p', 'attached', '-f', fileOn(other, 1400), 'up');
  await until('it runs', async () => (await other.docker('ps')).includes('attached'));
  const infra = (...words: string[]) => host.compose('-p', 'infra', '-f', fileOn(host, 1400), ...words);
  await infra('up', '-d');
  await until('it appears', async () => (await other.docker('network', 'ls')).includes('infra'));
  await infra('down');
  await Promise.all([other.compose('-p', 'attached', '-f', fileOn(other, 1400), 'down'), attached]);
  for (const each of cluster.hosts)
    await until('it is removed', async () => !(await each.docker('network', 'ls')).includes('infra'));
});

project.test('changed options are refused while another host has containers', async (host) => {
  for (const each of [host, other]) {
    // Compose 1 refuses the change itself
    await assert.rejects(compose(each, 1300, 'up', '-d'), /NETWORK_IN_USE|needs to be recreated/);
    await expectNetwork(1400);
    assert.equal((await networksOf(each)).length, 1);
    await compose(each, 1400, 'up', '-d', '--force-recreate');
    await expectConnected();
  }
});

project.test(
  'stopped containers of another host protect the network, also without their agent',
  async (host) => {
    await compose(other, 1400, 'stop');
    await compose(host, 1400, 'rm', '--stop', '--force');
    await other.killAgent();
    const [before] = await networksOf(host);
    await host.docker('network', 'prune', '--force');
    await until('it is created again', async () => (await networksOf(host)).some((id) => id !== before));
    await cluster.startAgent(1);
    await other.docker('start', 'shop_web_1');
    await compose(host, 1400, 'up', '-d');
    await expectConnected();
  },
);

project.test('changed options apply after `down` on all hosts', async (host) => {
  for (const each of cluster.hosts) await compose(each, 1400, 'down');
  for (const each of cluster.hosts)
    await until('it is removed', async () => (await networksOf(each)).length === 0);
  await compose(host, 1300, 'up', '-d');
  await expectNetwork(1300);
  await compose(other, 1300, 'up', '-d');
  await expectConnected();
});

project.test(
  'a number from an outage of etcd stays with its container, and disappears with it',
  async (host) => {
    const run = (on: LabHost, name: string) => start(on, name, { network: NETWORK, labels: ['app=job'] });
    const numbers = async (): Promise<number[]> =>
      (await other.weirJson<api.Identity[]>('identity', 'list'))
        .filter(({ labels }) => labels.includes('container:app=job'))
        .map(({ id }) => id);
    const first = await run(host, 'first');
    const common = await numbers();
    cluster.killEtcd();
    await run(other, 'during');
    const both = await numbers();
    assert.deepEqual([common.length, both.length], [1, 2]);
    await until('it reaches the other host', () => reaches(other, 'during', first));
    cluster.startEtcd();
    await until('a new container gets the common number', async () => {
      await other.attemptDocker('rm', '-f', 'later');
      await run(other, 'later');
      const endpoints = await other.weirJson<api.Endpoint[]>('endpoint', 'list');
      return endpoints.some(({ identity }) => identity.id === common[0]);
    });
    await cluster.restartAgent(1);
    assert.deepEqual(await numbers(), both);
    await other.docker('rm', '-f', 'during');
    assert.deepEqual(await numbers(), common);
    assert.equal(await reaches(other, 'later', first), true);
  },
);
