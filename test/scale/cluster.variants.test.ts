import test from 'node:test';
import { until } from '../../base/core/wait.test-support.ts';
import { SimulatedCluster } from './cluster.ts';

test('a container on one simulated host becomes known to the others', async () => {
  await using cluster = await SimulatedCluster.open(3);
  await cluster.start();
  await cluster.createNetwork('10.96.0.0/16');
  await cluster.on(0).call('run', 0, 'web', { app: 'web' });
  await until('the other hosts know the container', async () => (await cluster.rollout('web')).count >= 2);
});
