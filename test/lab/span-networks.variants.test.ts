/** Tests that hosts agree on the networks of their cluster. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import { WEIR } from './host.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { create, createOnAll } from './network-tests.ts';
import { sleep, until } from './run.ts';

const SPAN = ['-o', 'weir.span=cluster'];
let cluster: ClusterLab;

const networks = lab(
  async () => {
    cluster = await ClusterLab.start('agree1', 'agree2');
    return cluster.hosts[0]!;
  },
  () => cluster.prepare(),
);
after(() => cluster[Symbol.asyncDispose]());

async function isInternal(host: LabHost, name: string): Promise<boolean> {
  return (await host.attemptDocker('network', 'inspect', '-f', '{{.Internal}}', name)).stdout.includes(
    'true',
  );
}

networks.test('a network that is removed and created again at once stays', async (host) => {
  await createOnAll(cluster.hosts, 'again');
  await host.docker('network', 'rm', 'again');
  await create(host, 'again', ...SPAN, '--internal');
  await sleep(4000); // several comparisons
  for (const each of cluster.hosts) await until('the host has it', () => isInternal(each, 'again'));
});

networks.test('a host that was away gets the new options of a network with the same subnet', async (host) => {
  const subnet = ['--subnet', '10.62.0.0/24'];
  await createOnAll(cluster.hosts, 'vault', ...subnet);
  await cluster.hosts[1]!.killAgent();
  await host.docker('network', 'rm', 'vault');
  await create(host, 'vault', ...SPAN, ...subnet, '--internal');
  await cluster.startAgent(1);
  await until('the network is internal', () => isInternal(cluster.hosts[1]!, 'vault'));
});

networks.test('--ip-range and --aux-address apply on every host', async () => {
  const flags = [
    '--subnet',
    '10.61.0.0/24',
    '--ip-range',
    '10.61.0.128/26',
    '--aux-address',
    'a=10.61.0.160',
  ];
  await createOnAll(cluster.hosts, 'part', ...flags);
  const addresses: string[] = [];
  for (const host of cluster.hosts) addresses.push(await start(host, 'inside', { network: 'part' }));
  assert.deepEqual(addresses, ['10.61.0.128', '10.61.0.161']);
});

networks.test('a host that was away gets the new gateway of a network', async (host) => {
  const subnet = ['--subnet', '10.63.0.0/24'];
  await createOnAll(cluster.hosts, 'gate', ...subnet);
  await cluster.hosts[1]!.killAgent();
  await host.docker('network', 'rm', 'gate');
  await create(host, 'gate', ...SPAN, ...subnet, '--gateway', '10.63.0.224');
  await cluster.startAgent(1);
  await until('it has the gateway', async () =>
    (await cluster.hosts[1]!.attemptDocker('network', 'inspect', 'gate')).stdout.includes('10.63.0.224'),
  );
});

networks.test(
  'a network that the user has created with other options stays, and is reported',
  async (host) => {
    const [other, subnet] = [cluster.hosts[1]!, ['--subnet', '10.64.0.0/24']];
    const isReported = (text: string) => async () =>
      (await other.attempt([WEIR, 'status'])).stdout.includes(text);
    await create(other, 'obstacle', ...subnet); // so that the user is faster than the agent
    await create(host, 'strict', ...SPAN, ...subnet);
    await until(
      'the subnet is in use',
      isReported('network strict of the cluster: its subnet overlaps network obstacle'),
    );
    await create(other, 'strict', ...SPAN, '--internal');
    await until('the difference is reported', isReported('other options'));
    assert.equal(await isInternal(other, 'strict'), true);
  },
);

networks.test(
  'suggested rules allow the connections of all hosts, also those that began earlier',
  async (host) => {
    const other = cluster.hosts[1]!;
    await createOnAll(cluster.hosts, 'seen');
    const [near, far] = [
      await start(host, 'db', { network: 'seen' }),
      await start(other, 'db', { network: 'seen' }),
    ];
    await start(host, 'pool', { network: 'seen' });
    await start(other, 'job', { network: 'seen' });
    await host.docker('exec', '-d', 'pool', 'sh', '-c', `sleep 60 | nc ${near} 80`);
    const suggest = (since: string) =>
      host.weirJson<api.PolicySuggestion[]>('policy', 'suggest', '--network', 'seen', '--since', since);
    const connect = async (): Promise<void> => {
      assert.equal(await reaches(other, 'job', far), true);
      await other.run(['curl', '-s', '-m', '5', near]);
    };
    await connect();
    await sleep(2000);
    assert.deepEqual((await suggest('1s'))[0]?.ingress, ['pool:80']);
    const all = await suggest('1h');
    assert.deepEqual(all[0]?.ingress, ['job:80', 'pool:80', 'remote-node:80']);
    await setPolicy(
      host,
      all.map(({ rule }) => rule),
    );
    await connect();
  },
);
