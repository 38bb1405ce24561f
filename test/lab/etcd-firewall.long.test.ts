/** Tests that the host firewall closes etcd to other machines, while hosts still join, move and leave. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peer } from '../support/peers.ts';
import { ClusterLab, SEGMENTS } from './cluster-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const PATIENCE_MS = 60_000;

test('only hosts of the cluster reach etcd, also new ones, moved ones and those of 0.5.0', async () => {
  const options = { addresses: SEGMENTS[4], isWithoutDocker: true, isWithoutEtcd: true };
  await using cluster = await ClusterLab.startWith(['closed1', 'closed2'], options);
  const [member, other] = cluster.hosts as [LabHost, LabHost];
  const isOpen = async (): Promise<boolean> =>
    (await cluster.router.attempt(['timeout', '2', 'bash', '-c', ': </dev/tcp/192.168.80.1/2479'])).code ===
    0;
  const untilListed = (address: string): Promise<unknown> =>
    until(
      `node2 has published ${address}`,
      async () => (await member.attemptWeir('node', 'list')).stdout.includes(address),
      PATIENCE_MS,
    );
  const move = (from: number, to: number): Promise<unknown> =>
    other.run([
      'sh',
      '-ec',
      `ip address del 192.168.80.${from}/24 dev eth0; ip address add 192.168.80.${to}/24 dev eth0`,
    ]);
  for (const index of [0, 1]) await cluster.startAgent(index, []);
  const [, token = ''] = /cluster join (\S+)/.exec(await member.weir('cluster', 'init')) ?? [];
  assert.equal(await isOpen(), true);
  await member.weir('firewall', 'set', '--all-hosts', 'none');
  assert.equal(await isOpen(), false);

  await other.weir('cluster', 'join', '--skip-check', token);
  await untilListed('192.168.80.2');
  await other.killAgent();
  await move(2, 22);
  await cluster.startAgent(1, []);
  await untilListed('192.168.80.22');
  assert.equal(await isOpen(), false);
  await other.weir('cluster', 'leave');

  await other.killAgent();
  await move(22, 32);
  await other.spawnAgent(['--node-name', 'old'], `${peer('release-9e541de7')}/bin/weir`).ready();
  await other.weir('cluster', 'join', '--skip-check', token);
  await untilListed('192.168.80.32');
  assert.equal(await isOpen(), false);
  // These calls use the peer channel between the two versions.
  for (const host of cluster.hosts)
    await until('the other host answers', async () => {
      const { unavailable } = await host.weirJson<{ unavailable: unknown[] }>('top');
      return unavailable.length === 0;
    });
  await other.weir('cluster', 'leave');
});
