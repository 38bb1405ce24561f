/** Tests networks of a swarm whose hosts are in a cluster of weir: tasks on different hosts reach each other. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy, statusOf } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { driversOf, PLUGIN } from './driver.ts';
import { CHECKOUT } from './host.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { createPlugin, enablePlugin, setPlugin } from './managed-plugin.ts';
import { run, until } from './run.ts';
import { addressesInUse, answers, endService, serve } from './swarm-service.ts';

const NETWORK = 'wide';
const ADMIT_CLIENT = {
  endpointSelector: { matchLabels: { 'com.docker.swarm.service.name': 'web' } },
  ingress: [{ fromEndpoints: [{ matchLabels: { role: 'client' } }] }],
};

let cluster: ClusterLab;
let worker: LabHost;

const swarm = lab(
  async () => {
    cluster = await ClusterLab.start('swarm1', 'swarm2');
    return cluster.hosts[0]!;
  },
  async (manager) => {
    worker = cluster.hosts[1]!;
    const folder = join(manager.machine.folder, 'plugin');
    await run([join(CHECKOUT, 'scripts/plugin-build'), folder], { timeoutMs: 120_000 });
    for (const [index, host] of cluster.hosts.entries()) await install(host, folder, index);
    await rm(folder, { recursive: true });
    await manager.docker('swarm', 'init', '--advertise-addr', '192.168.80.1');
    const token = await manager.docker('swarm', 'join-token', '-q', 'worker');
    await worker.docker('swarm', 'join', '--token', token, '192.168.80.1');
  },
);
after(() => cluster[Symbol.asyncDispose]());

async function install(host: LabHost, folder: string, index: number): Promise<void> {
  await createPlugin(host, folder);
  const [, kvstore, , etcd] = cluster.flags;
  const node = `WEIR_NODE_NAME=node${index + 1}`;
  await setPlugin(host, `WEIR_KVSTORE=${kvstore}`, `WEIR_ETCD=${etcd}`, 'WEIR_SCOPE=global', node);
  await enablePlugin(host);
  await importLabImage(host);
}

swarm.test(
  'tasks on two hosts answer clients on both by the virtual address of their service, as policy allows',
  async (manager) => {
    await manager.docker('network', 'create', ...driversOf(PLUGIN), '--attachable', NETWORK);
    await serve(manager, NETWORK);
    for (const host of cluster.hosts) {
      assert.equal((await host.weirJson<api.Endpoint[]>('endpoint', 'list')).length, 1, 'one task on each');
      const both = async (): Promise<boolean> => (await answers(host, 'stranger', NETWORK)).size === 2;
      await until('both tasks answer', both, 30_000);
    }
    await setPolicy(manager, [ADMIT_CLIENT]);
    const isDenied = async (): Promise<boolean> => (await answers(worker, 'stranger', NETWORK)).size === 0;
    await until('the other host has the policy', isDenied);
    for (const host of cluster.hosts) {
      assert.equal((await answers(host, 'client', NETWORK)).size, 2);
      assert.equal((await answers(host, 'stranger', NETWORK)).size, 0);
    }
  },
);

swarm.test('a host without tasks of a service reaches those on the other host', async (manager) => {
  const service = ['service', 'create', '--detach', '--no-resolve-image', '--name', 'solo'];
  const where = ['--network', NETWORK, '--constraint', 'node.role==manager', '--stop-grace-period', '1s'];
  await manager.docker(...service, ...where, IMAGE, 'httpd', '-f', '-p', '80', '-h', '/www');
  const client = ['run', '--rm', '--network', NETWORK, IMAGE, 'curl', '-s', '-m', '5', '-o', '/dev/null'];
  const isReached = async (): Promise<boolean> =>
    (await worker.attemptDocker(...client, 'http://solo')).code === 0;
  await until('the service answers', isReached, 60_000);
  await manager.docker('service', 'rm', 'solo');
  await endService(manager, NETWORK);
  for (const host of cluster.hosts)
    await until('all addresses are free', async () => (await addressesInUse(host)) === 0, 30_000);
});

swarm.test("a manager's status warns of a rule in the labels of a service", async (manager) => {
  const service = [
    'service',
    'create',
    '--detach',
    '--no-resolve-image',
    '--replicas',
    '0',
    '--name',
    'open',
  ];
  await manager.docker(...service, '--label', 'weir.ingress=none', IMAGE);
  const docker = async (): Promise<api.Component> => (await statusOf(manager)).components.docker!;
  assert.equal((await docker()).state, 'warning');
  assert.match((await docker()).message, /^weir\.ingress of the Swarm service open has no effect/);
  await manager.docker(
    'service',
    'update',
    '--detach',
    '--no-resolve-image',
    '--container-label-add',
    'weir.ingress=none',
    'open',
  );
  assert.equal((await docker()).state, 'ok');
  await manager.docker('service', 'rm', 'open');
});
