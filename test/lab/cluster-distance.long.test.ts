/** A cluster whose hosts are far apart: packets really take 600 ms there and back, and 5 % are lost each way. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { compile } from './compile.ts';
import { reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { type Result, sleep, until } from './run.ts';

const LINK = { roundTripMs: 600, lossPercent: 5 };
const ETCD = ['OUTPUT', '-p', 'tcp', '--dport', '2479', '-j', 'DROP'];

/** Imports a policy that admits only this app to `db`. */
function admit(host: LabHost, app: string): Promise<Result> {
  const file = `${host.machine.folder}/policy.json`;
  const ingress = [{ fromEndpoints: [{ matchLabels: { app } }] }];
  writeFileSync(file, JSON.stringify([{ endpointSelector: { matchLabels: { app: 'db' } }, ingress }]));
  return host.attemptWeir('policy', 'import', '--replace-all', file);
}

async function untilOk(hosts: readonly LabHost[]): Promise<void> {
  for (const host of hosts) {
    let status = '';
    await until('the status is Ok', async () => {
      const { code, stdout } = await host.attemptWeir('status');
      return !/warning/i.test((status = stdout)) && code === 0;
    }).catch(() => assert.fail(status));
  }
}

/** Runs the commands that need other hosts. Losses in a row can defeat any timeout, so each may fail once. */
async function expectCommandsWork(context: TestContext, hosts: readonly LabHost[]): Promise<void> {
  const failed: string[] = [];
  const runAll = async (host: LabHost, index: number): Promise<void> => {
    for (const command of ['import', 'status', 'health', 'cluster status', 'observe --last 1']) {
      const { code, stdout, stderr } = await (command === 'import'
        ? admit(host, 'web')
        : host.attemptWeir(...command.split(' ')));
      if (code === 0 && stderr === '' && (command === 'import' || !/warning/i.test(stdout))) continue;
      failed.push(`${command} on node${index + 1}`);
      context.diagnostic(`${failed.at(-1)}: ${stdout.replace(/^.* Ok .*\n/gm, '')}${stderr}`);
    }
  };
  for (let round = 0; round < 2; round++)
    for (const [index, host] of hosts.entries()) await runAll(host, index);
  assert.deepEqual(failed, [...new Set(failed)]);
}

test('a distant host follows the policy, or is named', async (context) => {
  await using cluster = await ClusterLab.start('far1', 'far2');
  const [near, far] = cluster.hosts as [LabHost, LabHost];
  await cluster.prepare([]);
  const setLink = await cluster.segment.delay(far.machine, await compile(far, 'delay'), LINK);
  await cluster.unite();
  await far.docker('network', 'create', '--driver', 'weir', '--ipam-driver', 'weir', 'shop');
  await start(far, 'web', { network: 'shop', labels: ['app=web'] });
  const db = await start(far, 'db', { network: 'shop', labels: ['app=db'] });

  await context.test('it drops a permission that was withdrawn during an outage of 15 s', async (t) => {
    assert.ok(await reaches(far, 'web', db));
    await setLink('down');
    await sleep(15_000);
    assert.equal((await admit(near, 'other')).code, 0);
    await setLink('up');
    const since = performance.now();
    await until('the permission is gone', async () => !(await reaches(far, 'web', db)));
    t.diagnostic(`denied after ${Math.round(performance.now() - since)} ms`);
    await untilOk(cluster.hosts);
  });

  await context.test('commands work on both hosts', (t) => expectCommandsWork(t, cluster.hosts));

  await context.test(
    'import and status name it while it lacks etcd, also after its lease has ended',
    async () => {
      await far.run(['iptables', '-I', ...ETCD]);
      assert.match((await admit(near, 'other')).stderr, /Warning: .*node2/);
      await sleep(35_000);
      assert.match((await admit(near, 'another')).stderr, /Warning: .*node2/);
      assert.match((await near.attemptWeir('status')).stdout, /Warning.*node2 has not confirmed revision/);
      await cluster.restartAgent(1, []);
      await far.run(['iptables', '-D', ...ETCD]);
      await untilOk(cluster.hosts);
      assert.equal(await reaches(far, 'web', db), false);
    },
  );
});

test('three members of etcd work that are all distant from each other', async (context) => {
  await using cluster = await ClusterLab.start('apart1', 'apart2', 'apart3');
  const program = await compile(cluster.hosts[0]!, 'delay');
  // A packet passes the links of two hosts.
  const half = { roundTripMs: LINK.roundTripMs / 2, lossPercent: LINK.lossPercent / 2 };
  for (const [index, { machine }] of cluster.hosts.entries()) {
    await cluster.segment.delay(machine, program, half);
    await cluster.startAgent(index, []);
  }
  // Two members are added one after the other, which takes about a minute at this distance.
  await cluster.unite(cluster.hosts, 240_000);
  await untilOk(cluster.hosts);
  await expectCommandsWork(context, cluster.hosts);
});
