/** Tests that a fourth host replaces a lost member of etcd. That takes a minute. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** Returns the last digits of the addresses of the members that work. */
async function working(host: LabHost): Promise<string> {
  const status = await host.weirJson<api.ClusterStatus>('cluster', 'status').catch(() => undefined);
  const members = status?.members.filter(({ role }) => role === 'leader' || role === 'follower') ?? [];
  return members.map(({ url }) => new URL(url).hostname.at(-1)).join();
}

test('another host replaces a lost member of etcd, whose host can return as a client', async () => {
  await using cluster = await ClusterLab.start('lost1', 'lost2', 'lost3', 'lost4');
  const [first, second] = cluster.hosts as [LabHost, LabHost];
  await cluster.prepare([]);
  await cluster.unite();
  assert.equal(await working(second), '1,2,3');
  await first.killAgent();
  await first.run(['sh', '-c', 'kill -9 $(cat /var/lib/weir/cluster/etcd.pid)']);
  await until('the fourth host is a member', async () => (await working(second)) === '2,3,4', 150_000);
  await until('the list has the lost host', async () =>
    /node1 .*unreachable/.test((await second.attemptWeir('node', 'list')).stdout),
  );
  await cluster.startAgent(0, []);
  await until(
    'the first host works again',
    async () => {
      const { code, stdout } = await first.attemptWeir('status');
      return code === 0 && stdout.includes('80.4:2479') && !/warning/i.test(stdout);
    },
    90_000,
  );
  await setPolicy(first, []);
  assert.equal(await working(first), '2,3,4');
});
