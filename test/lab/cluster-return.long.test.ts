/** Hosts that return to a cluster after large changes or with an expired certificate, and a full etcd. Three run etcd. */
import assert from 'node:assert/strict';
import { after, before, test, type TestContext } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { loadSigning } from '../../cluster/index.ts';
import { componentOf, setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

const FOLDER = '/var/lib/weir/cluster';
const LIFETIME_MS = 365 * 86_400_000;
process.env['ETCD_QUOTA_BACKEND_BYTES'] = '16000000';

const cluster = await ClusterLab.startWith(['return1', 'return2', 'return3', 'return4'], {
  addresses: { start: '192.168.80.', bits: 24 },
  isWithoutDocker: true,
  isWithoutEtcd: true,
});
const { extendCertificate } = await loadSigning();
const { hosts } = cluster;
const [first, last] = [hosts[0]!, hosts[3]!];
before(async () => {
  for (const index of hosts.keys()) await cluster.startAgent(index, []);
  await cluster.unite(hosts.slice(0, 3));
  await last.weir('cluster', 'join', /cluster join (\S+)/.exec(await first.weir('cluster', 'token'))![1]!);
  await expectLine(last, 'kvstore', /^ok: .*4 hosts/);
});
after(() => cluster[Symbol.asyncDispose]());

async function expectLine(host: LabHost, name: string, wanted: RegExp): Promise<void> {
  await eventually(async () => {
    const { state, message } = (await componentOf(host, name)) ?? {};
    assert.match(`${state}: ${message}`, wanted, host.agentLog(8));
  });
}

/** Imports a policy of 1.1 MB, and returns its revision. */
function importLarge(): Promise<number> {
  const rule = {
    description: 'x'.repeat(11_000),
    endpointSelector: {},
    ingressDeny: [{ fromEntities: ['world'] }],
  };
  return setPolicy(
    first,
    Array.from({ length: 100 }, (_, at) => ({ ...rule, labels: [`name=rule${at}`] })),
  );
}

/** Stops the agent of a host, and replaces its certificate by one that has expired a minute ago. */
async function expire(context: TestContext, host: LabHost): Promise<void> {
  const read = (from: LabHost, name: string): Promise<string> => from.run(['cat', `${FOLDER}/${name}`]);
  const authority = { certificate: await read(first, 'ca.crt'), key: await read(first, 'ca.key') };
  const certificate = await read(host, 'client.crt');
  await host.killAgent();
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() - LIFETIME_MS - 60_000 });
  const input = await extendCertificate(authority, certificate).finally(() => context.mock.timers.reset());
  await host.run(['tee', `${FOLDER}/client.crt`], { input });
}

test('a host that was cut off during several changes of a large policy catches up', async () => {
  await cluster.segment.disconnect(last.machine);
  await expectLine(last, 'kvstore', /^warning/);
  await until(
    'its watches have ended',
    async () => !/ESTAB/.test(await last.run(['ss', '-tn', 'dport = :2479'])),
  );
  for (let change = 0; change < 4; change++) await importLarge();
  const revision = await importLarge();
  await cluster.segment.reconnect(last.machine);
  await eventually(() => last.weir('policy', 'wait', String(revision)));
  await expectLine(last, 'kvstore', /^ok/);
});

test('the status of a member frees a full etcd', async () => {
  await eventually(() => assert.rejects(importLarge(), /database of etcd is full/));
  await expectLine(first, 'drift', /^ok/);
  await eventually(() => setPolicy(first, []));
  assert.ok(hosts.some((host) => /repaired a difference.*is full/.test(host.agentLog(200))));
  await expectLine(last, 'drift', /^ok/);
});

test('a host whose certificate has expired while its agent was off says so, and gets a new one', async (context) => {
  await expire(context, last);
  const block = ['OUTPUT', '-p', 'tcp', '--dport', '2481', '-j', 'REJECT'];
  await last.run(['iptables', '-I', ...block]);
  await cluster.startAgent(3, []);
  await expectLine(last, 'kvstore', /^warning: .*certificate of this host has expired .*clock.* 2481/);
  assert.match((await last.attemptWeir('cluster', 'status')).stdout, /certificate of this host has expired/);
  await last.run(['iptables', '-D', ...block]);
  await expectLine(last, 'kvstore', /^ok/);
});

test('a cluster works again after all its hosts were off until their certificates had expired', async (context) => {
  for (const host of hosts) await expire(context, host);
  for (const host of hosts.slice(0, 3)) await host.run(['sh', '-c', `kill -9 $(cat ${FOLDER}/etcd.pid)`]);
  for (const index of hosts.keys()) await cluster.startAgent(index, []);
  for (const host of hosts) await expectLine(host, 'kvstore', /^ok: .*4 hosts/);
});

test('an evicted host gets no access with a certificate that has expired', async (context) => {
  await expire(context, last);
  await first.weir('cluster', 'evict', 'node4');
  await cluster.startAgent(3, []);
  await expectLine(last, 'kvstore', /embedded/);
});
