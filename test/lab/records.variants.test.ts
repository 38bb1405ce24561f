/** Tests the flow file, the audit log and `weir bugtool` on two hosts. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, start } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { create, createOnAll } from './network-tests.ts';
import { until } from './run.ts';

const AUDIT = '/var/lib/weir/audit.log';
const FLOWS = '/run/log/weir/flows.jsonl';
const FLAGS = ['--flow-file', FLOWS, '--flow-file-filter', '--verdict DROPPED'];

interface Line {
  event: string;
  origin: string;
  user?: { uid: number; name: string; pid: number; sudoUser?: string };
  [detail: string]: unknown;
}

let cluster: ClusterLab;
const records = lab(
  async () => {
    cluster = await ClusterLab.start('records1', 'records2');
    return cluster.hosts[0]!;
  },
  () => cluster.prepare(FLAGS),
);
after(() => cluster[Symbol.asyncDispose]());

async function linesOf<T = Line>(host: LabHost, path = AUDIT): Promise<T[]> {
  const lines = (await host.attempt(['cat', path])).stdout.split('\n');
  return lines.slice(0, -1).map((line) => JSON.parse(line) as T);
}

/** Waits for a line of an event. `index` counts the lines of that event. */
async function logged(host: LabHost, event: string, index = 0): Promise<Line> {
  const find = async (): Promise<Line | undefined> =>
    (await linesOf(host)).filter((line) => line.event === event)[index];
  await until(`the audit log has ${event}`, async () => (await find()) !== undefined);
  return (await find())!;
}

function rule(name: string, app: string): object {
  return { labels: [`name=${name}`], endpointSelector: { matchLabels: { app } }, ingress: [{}] };
}

records.test(
  'the flow file has the flows that its filter selects, and the archive no secret',
  async (host) => {
    await create(host, 'app');
    const labels = ['weir.ingress=web:80', 'db.password=PLANTED1'];
    const db = await start(host, 'db', { network: 'app', labels });
    await start(host, 'web', { network: 'app' });
    assert.equal(await reaches(host, 'web', db), true);
    await host.attemptDocker('exec', 'web', 'curl', '-m', '0.3', `${db}:81`);
    const flows = (): Promise<api.Flow[]> => linesOf<api.Flow>(host, FLOWS);
    await until('the drop is written', async () =>
      (await flows()).some((flow) => flow.destination.port === 81),
    );
    assert.ok((await flows()).every(({ verdict }) => verdict !== 'allowed'));
    await eventually(async () =>
      assert.match(await host.weir('status'), /flow-file: +Ok +\d+ flows written/),
    );

    const script = `mkdir /run/bin && ln -s $(which node ip docker) /run/bin &&
    PATH=/run/bin DOCKER_HOST=unix://${host.dockerSocket} ${WEIR} bugtool /run/report.tar.gz`;
    const [contents = ''] = (await host.run(['sh', '-c', script])).split('Missing:');
    for (const file of [
      'status.json',
      'bpf-ct.json',
      'metrics.json',
      'flows.jsonl',
      'routes4.txt',
      'info.txt',
    ])
      assert.ok(contents.includes(` ${file}`), `${file} in ${contents}`);
    const all = await host.run(['tar', '-xzOf', '/run/report.tar.gz']);
    assert.match(all, /db\.password=\[hidden\]/);
    assert.doesNotMatch(all, /PLANTED/);
  },
);

records.test('the audit log has each change with its user, also those of other hosts', async (host) => {
  const second = cluster.hosts[1]!;
  await setPolicy(host, [rule('a', 'one'), rule('b', 'one')]);
  await setPolicy(host, [rule('a', 'two'), rule('c', 'one')]);
  const { added, replaced, removed, revision } = await logged(host, 'policy.import', 1);
  assert.match(JSON.stringify([added, replaced, removed, revision]), /name=c.*name=a.*name=b.*,3]$/);
  assert.notEqual((await host.attemptWeir('policy', 'delete', 'name=none')).code, 0);
  await host.run(['env', 'SUDO_USER=ops', WEIR, 'config', 'PolicyAuditMode=enable']);
  const { user } = await logged(host, 'audit-mode.change');
  assert.deepEqual([user?.uid, user?.name, user?.sudoUser], [0, 'root', 'ops']);
  await host.weir('endpoint', 'config', 'db', 'PolicyAuditMode=enable');
  assert.deepEqual((await logged(host, 'audit-mode.change', 1))['containers'], ['db']);

  const [, token = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'init')) ?? [];
  await second.weir('cluster', 'join', token);
  await logged(second, 'policy.change');
  await createOnAll(cluster.hosts, 'wide');
  await second.weir(
    'service',
    'create',
    'shop',
    '--network',
    'wide',
    '--port',
    '80',
    '--selector',
    'app=shop',
  );
  await logged(host, 'service.create');
  await host.weir('service', 'delete', 'shop');
  await logged(second, 'service.delete');
  await second.weir('policy', 'delete', 'name=c');
  await logged(host, 'policy.change');
  await second.weir('cluster', 'leave');
  assert.equal((await logged(host, 'cluster.host-left'))['host'], 'node2');

  const events = async (of: LabHost): Promise<string[]> =>
    (await linesOf(of)).map(({ origin, event }) => `${origin} ${event}`);
  assert.deepEqual(await events(host), [
    ...['api policy.import', 'api policy.import', 'api audit-mode.change', 'api audit-mode.change'],
    ...['api cluster.init', 'cluster cluster.host-joined', 'cluster service.create', 'api service.delete'],
    ...['cluster policy.change', 'cluster cluster.host-left'],
  ]);
  assert.deepEqual(await events(second), [
    ...['api cluster.join', 'cluster policy.change', 'api service.create', 'cluster service.delete'],
    ...['api policy.delete', 'api cluster.leave'],
  ]);
  assert.doesNotMatch(JSON.stringify([await linesOf(host), await linesOf(second)]), /weir1-/);
});

records.test('a bad filter is refused, and cleanup removes the audit log but no flows', async () => {
  const host = cluster.hosts[1]!;
  await host.killAgent();
  const { code, stderr } = await host.attempt([
    'timeout',
    '60',
    WEIR,
    'agent',
    '--flow-file-filter',
    '--verdict NO',
  ]);
  assert.equal(code, 2);
  assert.match(stderr, /^weir agent: --flow-file-filter: .*"NO".*$/m);
  await host.weir('cleanup');
  const exists = async (path: string): Promise<boolean> =>
    (await host.attempt(['test', '-e', path])).code === 0;
  assert.deepEqual(await Promise.all([AUDIT, '/run/weir', FLOWS].map(exists)), [false, false, true]);
});
