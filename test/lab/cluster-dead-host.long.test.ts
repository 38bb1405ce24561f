/** The reads and changes of the web page while another host is dead. It reports their times, and asserts none. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** These reads name a host that does not answer. */
const NAMING_READS = [
  'containers',
  'review',
  'history',
  'history/activity?name=web',
  'connections',
  'flows/hosts',
  'nodes',
  'bridges/preview?allHosts=true',
];
const OTHER_READS = [
  'endpoints?scope=cluster',
  'status',
  'policy/history',
  'policy/suggestions',
  'policy/suggestions/coverage',
  'protection',
];

/** Makes a call, reports its time, and returns its answer or error as text. */
async function timed(t: TestContext, name: string, call: () => Promise<unknown>): Promise<string> {
  const since = performance.now();
  const text = await call().then(JSON.stringify, String);
  t.diagnostic(
    `${name}: ${Math.round(performance.now() - since)} ms ${/^Error.{0,120}/.exec(text)?.[0] ?? ''}`,
  );
  return text;
}

async function readAll(t: TestContext, host: LabHost, expected = /node2/): Promise<void> {
  const read = (path: string): Promise<string> => timed(t, path, () => callApi(host, `/v1/${path}`));
  const answers = await Promise.all([...NAMING_READS, ...OTHER_READS].map(read));
  for (const [at, path] of NAMING_READS.entries()) assert.match(answers[at]!, expected, path);
}

async function changeAll(t: TestContext, host: LabHost): Promise<void> {
  const { revision } = await callApi<{ revision: number }>(host, '/v1/policy');
  const changes: [path: string, body: unknown, method?: string][] = [
    ['protection', { action: 'learn', names: ['web'] }],
    ['cuts', { containers: ['web'] }],
    ['block/lists/manual?allHosts=true', { add: ['203.0.113.7'] }, 'PATCH'],
    [`policy/revert?revision=${revision}`, undefined, 'POST'],
  ];
  for (const [path, body, method] of changes)
    await timed(t, path, () => callApi(host, `/v1/${path}`, body, method));
}

test('the calls of the page name a dead host, and include it when it is back', async (context) => {
  await using cluster = await ClusterLab.start('dead1', 'dead2');
  const [near, far] = cluster.hosts as [LabHost, LabHost];
  await cluster.prepare();
  await near.docker('network', 'create', '--driver', 'weir', '--ipam-driver', 'weir', 'shop');
  await start(near, 'web', { network: 'shop', labels: ['app=web'] });
  const unavailable = async (): Promise<string[]> =>
    (await callApi<api.Activity>(near, '/v1/history/activity?name=web')).unavailable.map(({ node }) => node);
  const untilBack = (): Promise<unknown> =>
    until('node2 answers', async () => {
      const { stdout } = await near.attemptWeir('status');
      return stdout.includes('1 of 1 other hosts answer') && (await unavailable()).length === 0;
    });
  const outages: [name: string, begin: () => unknown, end: () => unknown][] = [
    [
      'unplugged',
      () => cluster.segment.disconnect(far.machine),
      () => cluster.segment.reconnect(far.machine),
    ],
    ['frozen', () => process.kill(far.agentPid, 'SIGSTOP'), () => process.kill(far.agentPid, 'SIGCONT')],
    ['stopped', () => far.killAgent(), () => cluster.startAgent(1)],
  ];
  await untilBack();
  await context.test('running: reads', (t) => readAll(t, near, /^(?!Error|.*no answer)/));
  await context.test('running: changes', (t) => changeAll(t, near));
  for (const [name, begin, end] of outages) {
    await begin();
    await context.test(`just ${name}: reads`, (t) => readAll(t, near));
    await context.test(`${name}: reads`, (t) => readAll(t, near));
    await context.test(`${name}: changes`, (t) => changeAll(t, near));
    assert.deepEqual(await unavailable(), ['node2']);
    await end();
    await untilBack();
  }
});
