/** Tests the steps from etcd 3.5.16 over the bundled version to 3.6, in a cluster that the last release has created. */
import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { AgentProcess } from './agent-process.ts';
import { setPolicy } from './api.ts';
import { ClusterLab, SEGMENTS } from './cluster-lab.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { eventually, lab, testsOn } from './lab-test.ts';
import { prints } from './printed.ts';
import { run, until } from './run.ts';

const DATA = '/var/lib/weir/cluster/etcd';
const RULES = [{ endpointSelector: { matchLabels: { app: 'db' } }, ingress: [{}] }];
const [OLD, NEXT] = [join(peer('etcd-trixie'), 'usr/bin/etcd'), join(peer('etcd-3.6'), 'bin/etcd')];
const REMEDY = 'first install etcd 3.5.26 or a later 3.5 on all members';

let cluster: ClusterLab;
let bundled: string;
const agents = new Map<LabHost, AgentProcess>();

/** Replaces the etcd of a host as a package manager does. */
function install(host: LabHost, program: string): void {
  const folder = join(host.machine.folder, 'bin');
  mkdirSync(folder, { recursive: true });
  copyFileSync(program, join(folder, 'new'));
  renameSync(join(folder, 'new'), join(folder, 'etcd'));
}

async function restartAgent(host: LabHost, tree = CHECKOUT): Promise<void> {
  await agents.get(host)?.kill();
  const path = `PATH=${host.machine.folder}/bin:${process.env['PATH']}`;
  const flags = ['--node-name', `node${cluster.hosts.indexOf(host) + 1}`];
  const agent = new AgentProcess(
    host.machine.background(['env', path, `${tree}/bin/weir`, 'agent', ...flags]),
  );
  agents.set(host, agent);
  await agent.ready();
}

/** Waits until all three members work with a version, and every host has the policy and no warning about etcd. */
async function expectMembers(program: string): Promise<void> {
  const [, version = ''] = /Version: (\S+)/.exec(await run([program, '--version'])) ?? [];
  for (const host of cluster.hosts) {
    await prints(host, 'cluster status', new RegExp(`3 of 3 members(.* ${version} ){3}`, 's'));
    await prints(host, 'status', /Ok +etcd at/);
    await eventually(async () =>
      assert.equal((await host.weirJson<api.Policy>('policy', 'get')).rules.length, 1),
    );
  }
}

const shared = lab(
  async () => {
    bundled = join(
      await run([join(CHECKOUT, 'scripts/package.d/fetch-programs')], { timeoutMs: 1_800_000 }),
      'usr/bin/etcd',
    );
    const options = { addresses: SEGMENTS[4], isWithoutDocker: true, isWithoutEtcd: true };
    cluster = await ClusterLab.startWith(['versions1', 'versions2', 'versions3'], options);
    return cluster.hosts[0]!;
  },
  async (host) => {
    for (const each of cluster.hosts) install(each, OLD);
    for (const each of cluster.hosts) await restartAgent(each, peer('release-9e541de7'));
    await cluster.unite();
    await eventually(() => setPolicy(host, RULES));
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** The hosts do not know these agents, so the report of a failed test would lack their logs. */
function printLogs(): void {
  for (const agent of agents.values())
    console.error(`--- ${agent.running ? 'running' : 'ended'} agent\n${agent.tail()}`);
}

const { test } = testsOn(() => shared.host, printLogs);

test('members of 3.5.16 keep running if 3.6 is installed, also after a restart of the agent', async () => {
  for (const host of cluster.hosts) {
    const pid = await host.run(['cat', `${DATA}.pid`]);
    await agents.get(host)!.kill();
    install(host, NEXT);
    await restartAgent(host);
    const status = await prints(host, 'status', new RegExp(`still runs etcd 3.5.16: .*${REMEDY}`));
    assert.doesNotMatch(status, /restart weir/);
    assert.equal(await host.run(['cat', `${DATA}.pid`]), pid);
  }
});

test('3.6 is not started with the data of a member of 3.5.16 that has ended', async (host) => {
  await host.run(['sh', '-c', `kill -9 $(cat ${DATA}.pid)`]);
  await prints(host, 'status', new RegExp(`is not started with the data of 3.5.16: ${REMEDY}`));
  await prints(host, 'cluster status', /2 of 3 members of etcd work/);
});

test('if the version of the data is not known, the status names the remedy when 3.6 ends', async (host) => {
  await host.run(['rm', `${DATA}.version`]);
  await prints(host, 'status', new RegExp(`too many learner members.*; ${REMEDY}`));
});

test('the bundled etcd continues with the data of 3.5.16', async () => {
  for (const host of cluster.hosts) install(host, bundled);
  await expectMembers(bundled);
});

test('members of the bundled etcd change to 3.6 with their data', async () => {
  for (const host of cluster.hosts) install(host, NEXT);
  await expectMembers(NEXT);
  for (const agent of agents.values())
    assert.doesNotMatch(agent.tail(Infinity), /is replaced|ends after each start/);
});

test('a member of 3.6 that has lost its data becomes a learner, and then votes again', async (host) => {
  await host.run(['sh', '-ec', `pid=$(cat ${DATA}.pid); kill -STOP $pid; rm -r ${DATA}; kill -9 $pid`]);
  await until(
    'the member is replaced',
    async () => agents.get(host)!.tail(Infinity).includes('is replaced'),
    180_000,
  );
  await expectMembers(NEXT);
});

test('a new cluster of 3.6 gets three members', async (host) => {
  for (const each of cluster.hosts) await each.weir('cluster', 'leave', '--force');
  await cluster.unite();
  await eventually(() => setPolicy(host, RULES));
  await expectMembers(NEXT);
});
