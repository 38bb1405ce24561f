/** Tests the protection against lock-out and rollbacks in a cluster, with the real sshd and ssh. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';
import { SshSession, startSshd } from './ssh-lab.ts';

const [FIRST, SECOND, ADMIN] = ['192.168.80.1', '192.168.80.2', '192.168.80.20'];

const cluster = await ClusterLab.start('fwl1', 'fwl2');
after(() => cluster[Symbol.asyncDispose]());
const [first, second] = cluster.hosts as [LabHost, LabHost];
const admin = await cluster.segment.neighbour('fwl-admin', `${ADMIN}/24`);
const backup = join(first.machine.folder, 'backup.json');
await Promise.all([cluster.startAgent(0, []), cluster.startAgent(1, []), startSshd(second, 22)]);

async function refuses(host: LabHost, command: string[], message: RegExp): Promise<void> {
  const { code, stderr } = await host.attemptWeir(...command);
  assert.match(stderr, message);
  assert.equal(code, 1);
}

async function hasRule(host: LabHost, text: string): Promise<boolean> {
  return (await host.weir('policy', 'get')).includes(text);
}

test("join and restore are refused if the cluster's policy would cut a session", async () => {
  const [, token = ''] = /cluster join (\S+)/.exec(await first.weir('cluster', 'init')) ?? [];
  await setPolicy(second, [
    {
      labels: ['weir:protect=db'],
      description: 'enforced since 2026-03-01',
      endpointSelector: { matchLabels: { 'weir:name': 'db' } },
      egress: [{}],
    },
  ]);
  await refuses(second, ['cluster', 'join', token], /policy of the cluster would open db/);
  await second.weir('protect', '--all', '--off', '--yes');
  await second.weir('firewall', 'set', 'all:443');
  await refuses(second, ['cluster', 'join', token], /would open all ports of this host/);
  await first.weir('firewall', 'set', '--all-hosts', 'remote-node:22');
  await first.weir('cluster', 'backup', backup);
  {
    await using session = await SshSession.open(admin, second, SECOND);
    await refuses(
      second,
      ['cluster', 'join', token],
      /policy of the cluster would cut .* from 192\.168\.80\.20:/,
    );
    await refuses(second, ['cluster', 'restore', backup], /policy of the backup would cut/);
    await session.answers();
  }
  await using session = await SshSession.open(first.machine, second, SECOND);
  await second.weir('cluster', 'join', token);
  await until('the second host has the rule', () => hasRule(second, 'remote-node'));
  await session.answers();
});

test('a session to another host is protected, and so is one that needs the membership', async () => {
  await using session = await SshSession.open(first.machine, second, SECOND);
  await until('the hosts answer each other', async () => {
    const nodes = await first.weirJson<api.Node[]>('node', 'list');
    return nodes.length === 2 && (await first.attemptWeir('endpoint', 'list', '--all-hosts')).stderr === '';
  });
  await refuses(
    first,
    ['firewall', 'set', '--all-hosts', `${ADMIN}:22`],
    new RegExp(`from ${FIRST}:\\d+ to ${SECOND}:22 on node2`),
  );
  await refuses(second, ['cluster', 'leave'], /leaving the cluster would cut/);
  await session.answers();
});

test('a change is confirmed on another host', async () => {
  await second.weir('firewall', 'set', '--all-hosts', 'all:443', '--rollback', '1h');
  await first.weir('policy', 'confirm');
  await until(
    'the importing host knows',
    async () => !(await second.weir('firewall', 'status')).includes('pending'),
  );
  assert.ok(await hasRule(second, '"443"'));
});

test('a host that is cut off from etcd restores its own rules, and later those of the cluster', async () => {
  await second.weir('firewall', 'set', 'all:8443', '--rollback', '8s');
  await first.killAgent();
  await cluster.segment.disconnect(second.machine);
  await until('the host has its former rules', async () => !(await hasRule(second, '8443')), 90_000);
  assert.match((await second.attemptWeir('status')).stdout, /rolled back on this host only/);
  await cluster.segment.reconnect(second.machine);
  await until(
    'the cluster has them',
    async () =>
      /Ok .*\(rollback of revision/.test((await second.attemptWeir('status')).stdout) &&
      !(await second.attemptWeir('status')).stdout.includes('this host only'),
    90_000,
  );
  await cluster.startAgent(0, []);
  await until('the other host has them', async () => !(await hasRule(first, '8443')));
});

test('another host rolls back if the importing one has died', async () => {
  await second.weir('firewall', 'set', '--all-hosts', 'all:9443', '--rollback', '8s');
  await second.killAgent();
  await until(
    'the first host has rolled back',
    async () => /rolled back an unconfirmed/.test(first.agentLog()) && !(await hasRule(first, '9443')),
    60_000,
  );
  assert.ok(await hasRule(first, '"443"'));
});
