/** Two hosts with one policy in etcd. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import type { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import { create } from './network-tests.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';
import { scene, sharedCluster } from './scene.ts';

const ONLY_FRIENDS = [
  {
    endpointSelector: { matchLabels: { role: 'server' } },
    ingress: [{ fromEndpoints: [{ matchLabels: { role: 'friend' } }] }],
  },
];

let cluster: ClusterLab;
let second: LabHost;

const policy = scene('cluster', async () => {
  cluster = sharedCluster();
  second = cluster.hosts[1]!;
  for (const host of cluster.hosts) {
    await create(host, 'app');
    for (const role of ['server', 'friend', 'stranger'])
      await start(host, role, { network: 'app', labels: [`role=${role}`] });
  }
});

async function verdicts(host: LabHost): Promise<boolean[]> {
  const inspected = await host.docker(
    'inspect',
    '-f',
    '{{.NetworkSettings.Networks.app.IPAddress}}',
    'server',
  );
  return [await reaches(host, 'friend', inspected), await reaches(host, 'stranger', inspected)];
}

async function revisions(host: LabHost): Promise<number[]> {
  return (await host.weirJson<api.Node[]>('node', 'list')).map(({ revision }) => revision);
}

policy.test('a policy that one host imports is enforced on both', async (host) => {
  const nodes = await host.weirJson<api.Node[]>('node', 'list');
  assert.deepEqual(
    nodes.map(({ name, address, local }) => [name, address, local]),
    [
      ['node1', '192.168.80.1', true],
      ['node2', '192.168.80.2', false],
    ],
  );
  assert.deepEqual(await verdicts(second), [true, true]);
  await setPolicy(host, ONLY_FRIENDS);
  await until('the other host has the policy', async () => new Set(await revisions(host)).size === 1);
  for (const each of [host, second]) assert.deepEqual(await verdicts(each), [true, false]);
});

policy.test.long(
  'without etcd the policy stays in force, also after a restart, but cannot be changed',
  async (host) => {
    cluster.killEtcd();
    const refused = await host.attemptWeir('policy', 'delete', '--all');
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /etcd at http:\/\/192\.168\.80\.9:2379/);
    await cluster.restartAgent(1);
    assert.deepEqual(await verdicts(second), [true, false]);
    await eventually(async () =>
      assert.match((await second.attemptWeir('status')).stdout, /policy stays in force/),
    );
    cluster.startEtcd();
    await until('the policy can be deleted', async () => {
      return (await host.attemptWeir('policy', 'delete', '--all')).code === 0;
    });
    await until('on the other host, too', async () => (await verdicts(second))[1] === true);
  },
);
