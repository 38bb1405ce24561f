/** The host firewall in a cluster. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, setPolicy, statusOf } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { compile } from './compile.ts';
import { start } from './containers.ts';
import { expectPorts, hostRule, toPorts, type Try } from './host-firewall-lab.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';

/** A release without the host firewall. */
const [EDGE, CLIENT] = ['192.168.80.1', '192.168.80.67'];
/** Ports of the first host: a process, a container there, and a backend on the second host. */
const [PROCESS, LOCAL, RELAYED] = [8000, 8100, 8200];
const LABELS = ['--node-labels', 'role=edge'];
const MIRROR = ['probe', 'mirror', '7'];

let cluster: ClusterLab;
let outside: LabNamespace;
let probe: string;
let farAddress: string;
const { test } = lab(
  async () => {
    cluster = await ClusterLab.start('firewall-edge', 'firewall-back');
    return cluster.hosts[0]!;
  },
  async (edge) => {
    await cluster.prepare([]);
    await cluster.unite();
    await createOnAll(cluster.hosts, 'shop');
    outside = await cluster.segment.neighbour('firewall-client', `${CLIENT}/24`);
    probe = await compile(edge, 'probe');
    edge.machine.background([probe, 'mirror', String(PROCESS)]);
    await start(edge, 'near', { network: 'shop', flags: ['-p', `${LOCAL}:7`], command: MIRROR });
    const labels = ['weir.service=far:7', `weir.publish=${RELAYED}:7`];
    farAddress = await start(cluster.hosts[1]!, 'far', { network: 'shop', labels, command: MIRROR });
  },
);
after(() => cluster?.[Symbol.asyncDispose]());

function tries(client: 'outside' | 'host' | 'container', ...ports: number[]): Try[] {
  const back = cluster.hosts[1]!;
  return ports.map((port) => {
    const request = ['request', 'tcp', EDGE, String(port)];
    const run = {
      outside: () => outside.attempt([probe, ...request]),
      host: () => back.attempt([probe, ...request]),
      container: () => back.attemptDocker('exec', 'far', 'probe', ...request),
    }[client];
    return [`${client} to ${port}`, async () => (await run()).code === 0];
  });
}

/** The second host imports, so its way to etcd on the first one has to be open. */
async function importRules(...rules: object[]): Promise<void> {
  await eventually(async () => void (await setPolicy(cluster.hosts[1]!, rules)));
}

for (const way of ['kernel', 'direct']) {
  test(`${way}: a deny for everyone leaves the cluster working`, async (edge) => {
    await cluster.restartAgent(0, [...LABELS, '--host-routing', way]);
    await importRules({ nodeSelector: {}, ingressDeny: [{ fromEntities: ['all'] }] });
    await expectPorts([], [...tries('outside', PROCESS, LOCAL, RELAYED), ...tries('host', PROCESS, LOCAL)]);
    await eventually(
      async () => void (await edge.docker('exec', 'near', 'probe', 'request', 'tcp', farAddress, '7')),
    );
    for (const host of cluster.hosts)
      await eventually(async () => assert.equal((await statusOf(host)).state, 'ok'));
  });

  test(`${way}: a relayed client is checked only on the host that it has contacted`, async () => {
    const nodeSelector = { matchLabels: { role: 'edge' } };
    await importRules(hostRule({}), {
      nodeSelector,
      ingress: [{ fromCIDR: [CLIENT], toPorts: toPorts(RELAYED) }],
    });
    await expectPorts(tries('outside', RELAYED), tries('outside', PROCESS, LOCAL));
  });

  test(`${way}: containers of another host belong to cluster, but not to remote-node`, async () => {
    await importRules(hostRule({ fromEntities: ['remote-node'] }));
    await expectPorts(tries('host', PROCESS, LOCAL), [
      ...tries('container', PROCESS, LOCAL),
      ...tries('outside', PROCESS, LOCAL),
    ]);
    await importRules(hostRule({ fromEntities: ['cluster'] }));
    await expectPorts(
      [...tries('host', PROCESS, LOCAL), ...tries('container', PROCESS, LOCAL)],
      tries('outside', PROCESS, LOCAL),
    );
  });
}

test('the report of an import names the hosts by their labels', async () => {
  const rules = ['edge', 'none'].map((role) => ({
    ...hostRule({}),
    nodeSelector: { matchLabels: { role } },
  }));
  const files = [{ name: 'hosts.json', text: JSON.stringify(rules) }];
  const report = await callApi<{ rules: api.RuleReport[] }>(
    cluster.hosts[1]!,
    '/v1/policy',
    { files },
    'PUT',
  );
  assert.deepEqual(
    report.rules.map(({ hosts, warnings }) => [hosts, warnings.map(({ kind }) => kind)]),
    [
      [['node1'], []],
      [[], ['selects-nothing']],
    ],
  );
});

test('a host that boots without etcd keeps its rules, and knows the other hosts', async (edge) => {
  await importRules(hostRule({ fromEntities: ['remote-node'] }));
  const back = cluster.hosts[1]!;
  await edge.killAgent();
  await edge.run(['sh', '-c', 'kill -KILL $(cat /var/lib/weir/cluster/etcd.pid)']);
  await back.reboot();
  await back.weir('firewall-table', 'load');
  back.machine.background([probe, 'mirror', String(PROCESS)]);
  const from = (name: string, machine: Pick<LabNamespace, 'attempt'>): Try => [
    name,
    async () =>
      (await machine.attempt([probe, 'request', 'tcp', '192.168.80.2', String(PROCESS)])).code === 0,
  ];
  await expectPorts([from('the other host', edge)], [from('outside', outside)]);
  await back.startDockerd();
  await cluster.startAgent(1, []);
  await expectPorts([from('the other host', edge)], [from('outside', outside)]);
  await cluster.startAgent(0, []);
});
