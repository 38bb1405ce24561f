/** A cluster-wide network that Podman creates, with its containers on one host and Docker's on another. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, start } from './containers.ts';
import { LabPodman } from './podman.ts';
import { until } from './run.ts';

test('containers of Podman and Docker on two hosts share a network, its names and one policy', async () => {
  await using cluster = await ClusterLab.start('podman1', 'podman2');
  await cluster.prepare();
  const [first, second] = cluster.hosts;
  assert.ok(first && second);
  const podman = await LabPodman.start(first);
  await podman.run('network', 'create', '-d', 'weir', '-o', 'weir.span=cluster', 'shop');
  await until(
    'the other host has the network',
    async () => (await second.attemptDocker('network', 'inspect', 'shop')).code === 0,
  );
  await start(second, 'web', { network: 'shop', labels: ['weir.ingress=role=client:80'] });
  for (const role of ['client', 'other']) {
    const flags = ['--name', role, '--network', `shop:alias=${role}-alias`, '-l', `role=${role}`];
    await podman.run('run', '-d', '--stop-timeout', '0', ...flags, IMAGE, 'httpd', '-f', '-h', '/etc');
  }
  const curl = ['curl', '-sf', '--noproxy', '*', '--connect-timeout', '1.5'];
  const gets = async (from: string, url: string): Promise<boolean> =>
    (await podman.attempt(['exec', from, ...curl, url])).code === 0;
  await until('the client reaches the server by its name', () => gets('client', 'web'), 20_000);
  assert.equal(await gets('other', 'web'), false);
  await until('an alias resolves on its host', () => gets('other', 'client-alias/passwd'), 20_000);
  await until(
    "Docker's container resolves an alias on the other host",
    async () => (await second.attemptDocker('exec', 'web', ...curl, 'client-alias/passwd')).code === 0,
    20_000,
  );
});
