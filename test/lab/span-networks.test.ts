/** Tests that hosts agree on the networks of their cluster. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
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
