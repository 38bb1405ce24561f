/** Tests floating addresses while hosts create, join and leave a cluster. Each test starts from the state of the one before. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import { addressLine, onlyHolder, untilServed, untilStatus } from './floating-lab.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const ADDRESS = '192.168.80.240';
const WEB = { network: 'shop', labels: ['weir.service=web:80', 'weir.publish=lan:80:80'] };
let cluster: ClusterLab;
let second: LabHost;
let client: LabNamespace;

const { test } = lab(
  async () => (cluster = await ClusterLab.start('floating-join1', 'floating-join2')).hosts[0]!,
  async () => {
    second = cluster.hosts[1]!;
    cluster.killEtcd();
    await cluster.prepare([]);
    client = await cluster.segment.neighbour('floating-join9', '192.168.80.67/24');
  },
);
after(() => cluster[Symbol.asyncDispose]());

async function untilRanges(host: LabHost, names: string): Promise<void> {
  await until(`the ranges are ${names}`, async () => {
    const { code, stdout } = await host.attemptWeir('floating', 'list', '--ranges', '-o', 'json');
    return code === 0 && (JSON.parse(stdout) as api.FloatingRange[]).map(({ name }) => name).join() === names;
  });
}

test('init and join move ranges and addresses into the cluster, unless they conflict', async (first) => {
  await first.weir('floating', 'add', 'lan', `${ADDRESS}-243`);
  await second.weir('floating', 'add', 'clash', '192.168.80.243');
  await second.weir('floating', 'add', 'own', '192.168.80.250');
  await create(first, 'shop');
  await start(first, 'web1', WEB);
  const [, token = ''] = /cluster join (\S+)/.exec(await first.weir('cluster', 'init')) ?? [];
  const { stderr } = await second.attemptWeir('cluster', 'join', token);
  assert.match(stderr, /range clash of this host conflicts with range lan of the cluster/);
  await second.weir('floating', 'delete', 'clash');
  await second.weir('cluster', 'join', token);
  for (const host of cluster.hosts) await untilRanges(host, 'lan,own');
  await untilServed(client, ADDRESS, /^web1$/);
  const backup = `${second.machine.folder}/backup.json`;
  await second.weir('cluster', 'backup', backup);
  assert.match(await second.run(['cat', backup]), /floating\/addresses\/192\.168\.80\.240/);
});

test('--hosts moves an address to a host that has a network and a service with the same names', async (first) => {
  await create(second, 'shop');
  await start(second, 'web2', WEB);
  await first.weir('floating', 'add', 'lan', `${ADDRESS}-243`, '--hosts', 'node2');
  await untilServed(client, ADDRESS, /^web2$/);
  assert.equal(await onlyHolder(cluster.hosts, ADDRESS), 1);
  await first.weir('floating', 'add', 'lan', `${ADDRESS}-243`, '--hosts', 'node2,node1');
});

test('a host that leaves gives up the ranges, and the last one keeps them', async (first) => {
  await second.weir('cluster', 'leave');
  await untilRanges(second, '');
  assert.equal(await addressLine(second, ADDRESS), '');
  assert.equal(await componentOf(second, 'floating'), undefined);
  assert.match((await second.attemptWeir('status')).stdout, /service web .*no range "lan"/);
  await untilServed(client, ADDRESS, /^web1$/);
  await first.weir('cluster', 'leave');
  await untilRanges(first, 'lan,own');
  await untilStatus(first, 'ok', /^1 in use, 1 on this host/);
});
