/** Tests a cluster that weir manages after a deleted policy, with a full subnet, and with damaged data of etcd. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { remove, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { expectOk } from './printed.ts';

const DATA = '/var/lib/weir/cluster/etcd';
const RULES = [{ endpointSelector: { matchLabels: { app: 'db' } }, ingress: [{}] }];
const DAMAGES = {
  // These bytes are inside a record. If they hit its length, etcd may take the rest for an unfinished write, and start.
  'a damaged log': `printf weir | dd of=$(ls ${DATA}/member/wal/*.wal) bs=1 seek=40 conv=notrunc`,
  'a damaged database': `dd if=/dev/urandom of=${DATA}/member/snap/db bs=4096 count=8 conv=notrunc`,
  'no data': `rm -r ${DATA}`,
};

let cluster: ClusterLab;
const repair = lab(
  async () => {
    cluster = await ClusterLab.start('repair1', 'repair2', 'repair3');
    return cluster.hosts[0]!;
  },
  async (host) => {
    await cluster.prepare([]);
    await cluster.unite();
    await setPolicy(host, RULES);
  },
);
after(() => cluster[Symbol.asyncDispose]());

async function prints(host: LabHost, command: string, wanted: RegExp): Promise<void> {
  await eventually(async () => assert.match((await host.attemptWeir(...command.split(' '))).stdout, wanted));
}

async function rulesOf(host: LabHost): Promise<unknown> {
  return (await host.weirJson<api.Policy>('policy', 'get')).rules;
}

/** Runs a script while the member of etcd is frozen, and then kills it. */
async function damage(host: LabHost, script: string): Promise<void> {
  await host.run(['sh', '-ec', `pid=$(cat ${DATA}.pid); kill -STOP $pid; ${script}; kill -9 $pid`]);
}

repair.test('one command restores the policy of all hosts from a backup', async (host) => {
  const [file, rules] = [join(host.machine.folder, 'cluster.json'), await rulesOf(host)];
  await host.weir('cluster', 'backup', file);
  await host.weir('policy', 'delete', '--all');
  assert.match(
    (await host.attemptWeir('cluster', 'restore', file)).stderr,
    /weir policy import --replace-all/,
  );
  await host.weir('policy', 'import', '--replace-all', file);
  for (const each of cluster.hosts)
    await eventually(async () => assert.deepEqual(await rulesOf(each), rules));
});

for (const [index, flags] of [
  ['--subnet', '10.77.0.0/26'],
  ['--subnet', '10.78.0.0/24', '--ip-range', '10.78.0.64/26'],
  ['--subnet', '10.79.0.0/26', '--ipv6', '--subnet', 'fd00:79::/64'],
  ['--ipv6', '--subnet', 'fd00:80::/79'],
].entries())
  repair.test(`a host that gets no part of ${flags.join(' ')} is not Ok`, async () => {
    const [first, second, third] = cluster.hosts as [LabHost, LabHost, LabHost];
    const network = `small${index}`;
    await createOnAll(cluster.hosts, network, ...flags);
    try {
      for (const host of [first, second]) await start(host, 'web', { network });
      await assert.rejects(start(third, 'web', { network }));
      assert.match((await third.attemptWeir('status')).stdout, /Warning .* gets no addresses of subnet/);
    } finally {
      for (const host of cluster.hosts) await remove(host);
      await first.docker('network', 'rm', network);
    }
    await expectOk(third);
  });

for (const [what, script] of Object.entries(DAMAGES))
  repair.test(`a member of etcd with ${what} gets the data of the others`, async (host) => {
    const rules = await rulesOf(host);
    await damage(host, script);
    await prints(host, 'status', /Warning .*etcd ends after each start/);
    await prints(host, 'cluster status', /3 of 3 members of etcd work/);
    for (const each of cluster.hosts) await expectOk(each);
    assert.deepEqual(await rulesOf(host), rules);
  });

repair.test('if most members are damaged, the status names the command that helps', async (host) => {
  const rules = await rulesOf(host);
  for (const each of cluster.hosts.slice(0, 2)) await damage(each, DAMAGES['a damaged log']);
  await prints(host, 'status', /etcd ends after each start: .*weir cluster recover/);
  await host.weir('cluster', 'recover');
  assert.deepEqual(await rulesOf(host), rules);
  await damage(host, DAMAGES['no data']);
  await prints(host, 'status', /etcd ends after each start: .*weir cluster recover/);
  await host.weir('cluster', 'recover');
  assert.deepEqual(await rulesOf(host), rules);
});
