/** The chart on nodes that are replaced, and on nodes that already have weir. */
import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { peer } from '../support/peers.ts';
import {
  addBareNode,
  answers,
  hasHosts,
  helm,
  isHealthy,
  kubectl,
  SERVICE,
  SLOW_MS,
  startCluster,
  startPods,
  stopCluster,
  useImage,
  WEB,
} from './kube-chart.ts';
import type { KubeCluster } from './kube-cluster.ts';
import { until } from './run.ts';

let cluster: KubeCluster;

describe('the chart', () => {
  useImage();

  describe('on nodes that are replaced', () => {
    before(async () => {
      cluster = await startCluster({ name: 'lost', nodes: 3, isBare: true });
      await helm();
    });
    after(stopCluster);

    test('a new node joins after both workers of three are deleted', async () => {
      const first = cluster.hosts[0]!;
      await cluster.kubernetes.apply(SERVICE);
      await startPods({ web: 'node1' });
      await until(
        'three hosts run etcd',
        async () => /3 of 3/.test((await first.attemptWeir('cluster', 'status')).stdout),
        SLOW_MS,
      );
      for (const host of cluster.hosts.slice(1)) await host[Symbol.asyncDispose]();
      await kubectl('delete', 'node', 'node2', 'node3');
      await addBareNode();
      await hasHosts(first, ['node1', 'node4']);
      await startPods({ client: 'node4' });
      await answers('client', WEB, '200');
      await isHealthy(first);
    });

    test('the node with the only member of etcd joins again after it has lost its state', async () => {
      const [host, node] = [cluster.hosts[0]!, cluster.nodes[0]!];
      await host.reboot();
      rmSync(join(node.folder, 'var/lib/weir'), { recursive: true });
      await cluster.kubernetes.startAll();
      await node.boot();
      await answers('client', WEB, '200');
      await hasHosts(host, ['node1', 'node4']);
      for (const each of [host, cluster.hosts[3]!]) await isHealthy(each);
    });
  });

  describe('on nodes that the previous release has installed by hand', () => {
    before(async () => {
      const release = peer('release-9e541de7');
      cluster = await startCluster({
        name: 'hand',
        nodes: 2,
        program: join(release, 'bin/weir'),
        flags: ['--subnet', 'fd44::/64'],
      });
    });
    after(stopCluster);

    test('their agents stay, and a new node joins their cluster', async () => {
      await cluster.kubernetes.apply(SERVICE);
      await startPods({ web: 'node1', client: 'node2' });
      await helm();
      await addBareNode();
      await hasHosts(cluster.hosts[0]!, ['host1', 'host2', 'node3']);
      await startPods({ client3: 'node3' });
      for (const pod of ['client', 'client3']) await answers(pod, WEB, '200');
      assert.ok(!existsSync(join(cluster.nodes[0]!.folder, 'root-opt/weir')));
    });
  });
});
