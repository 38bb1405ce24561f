/** Tests a floating address in a cluster whose second host has an earlier version. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { importLabImage, start } from './containers.ts';
import { onlyHolder, untilServed, untilStatus } from './floating-lab.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const FORMER = peer('release-a5d2c4af');
const ADDRESS = '192.168.80.240';

test('a host of an earlier version keeps the service, and holds its address only after the upgrade', async () => {
  await using cluster = await ClusterLab.start('floating-new', 'floating-old');
  const [current, former] = cluster.hosts as [LabHost, LabHost];
  for (const host of cluster.hosts) await importLabImage(host);
  await cluster.startAgent(0);
  await former.spawnAgent(['--node-name', 'node2', ...cluster.flags], `${FORMER}/bin/weir`).ready();
  await createOnAll(cluster.hosts, 'shop');
  const client = await cluster.segment.neighbour('floating-visitor', '192.168.80.67/24');
  const restrict = ['floating', 'add', 'lan', ADDRESS, '--hosts', 'node2'];
  await until('the former version is refused', async () =>
    (await current.attemptWeir(...restrict)).stderr.includes('weir on node2 has no floating addresses'),
  );
  await current.weir('floating', 'add', 'lan', ADDRESS);
  await start(current, 'web', {
    network: 'shop',
    labels: ['weir.service=web:80', 'weir.publish=lan:80:80,8080:80'],
  });
  await untilServed(client, ADDRESS, /^web$/);
  await untilServed(client, '192.168.80.2', /^web$/, 8080);
  await untilStatus(current, 'ok');
  assert.equal(await onlyHolder(cluster.hosts, ADDRESS), 0);
  await former.killAgent();
  await cluster.startAgent(1);
  await until(
    'the upgraded host is accepted',
    async () => (await current.attemptWeir(...restrict)).code === 0,
  );
  await until('it holds the address', async () => (await onlyHolder(cluster.hosts, ADDRESS)) === 1);
  await untilServed(client, ADDRESS, /^web$/);
});
