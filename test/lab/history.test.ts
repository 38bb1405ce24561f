/** What containers have done stays in the history: through other traffic, a restart, a power failure and a full disk. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { callApi, edgesOf } from './api.ts';
import { IMAGE, start } from './containers.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const OUTSIDE = '192.168.87.2';
const FOLDER = '/var/lib/weir/history';
const BYTES = 300_000;

let segment: Lan | undefined;

/** Ends the agent as systemd does, and starts it again after `between`. */
async function restart(host: LabHost, between = 'true'): Promise<void> {
  const pid = host.agentPid;
  process.kill(pid, 'SIGTERM');
  await until('the agent has ended', async () => !existsSync(`/proc/${pid}`));
  await host.run(['sh', '-c', between]);
  await host.agent();
}

const { test } = scene('restarts', async (host) => {
  segment = await Lan.start('history-lan');
  const outside = await segment.neighbour('history-out', `${OUTSIDE}/24`);
  outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  await once(outside.background([process.execPath, DNS_SERVER, `store.test=${OUTSIDE}`]).stdout!, 'data');
  await plugIn(host, { segment, address: '192.168.87.1/24', gateway: OUTSIDE });
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  await start(host, 'db', { network: 'shop', labels: ['weir.ingress=backup:80, backup:82, busy:80'] });
  await host.runIn('db', 'sh', '-c', `head -c ${BYTES} /dev/zero >/www/dump`);
});
after(() => segment?.[Symbol.asyncDispose]());

function runOnce(host: LabHost, name: string, script: string): Promise<string> {
  return host.docker(
    'run',
    '--rm',
    '--name',
    name,
    '--network',
    'shop',
    '--dns',
    OUTSIDE,
    IMAGE,
    'sh',
    '-c',
    `${script}; true`,
  );
}

async function edgesByName(host: LabHost, client: string): Promise<Map<string, api.Edge>> {
  const own = await edgesOf(host, client);
  return new Map(
    own.map((edge) => [
      `${edge.server.name}:${edge.port}${edge.protocol === 'TCP' ? '' : '/udp'} ${edge.verdict}`,
      edge,
    ]),
  );
}

const historyStatus = async (host: LabHost): Promise<api.Component> =>
  (await callApi<api.Status>(host, '/v1/status')).components['history']!;

async function expectBackup(host: LabHost): Promise<void> {
  const edges = await edgesByName(host, 'backup');
  assert.deepEqual(
    [...edges.keys()],
    ['db:80 allowed', 'db:81 denied', 'db:82 allowed', 'db:82/udp allowed', 'store.test:80 allowed'],
  );
  const { connections, receivedBytes, sentBytes } = edges.get('db:80 allowed')!;
  assert.ok(
    connections === 1 && receivedBytes > BYTES && receivedBytes < BYTES * 1.2 && sentBytes < BYTES / 10,
  );
  assert.equal(edges.get('db:82 allowed')?.refused, 1);
  assert.match(
    await host.weir('policy', 'suggest', '--since', '7d'),
    /--name backup .*weir.egress='db:80, store.test:80'/,
  );
  assert.match(
    await host.weir('observe', '--since', '168h', '--verdict', 'DROPPED'),
    /backup:\d+ .* db:81 .*Policy denied/,
  );
}

test('a job that has ended keeps its edges, its suggestion and its denial through a restart of the agent', async (host) => {
  await runOnce(
    host,
    'backup',
    'curl -so /dev/null db/dump; curl -s store.test; curl -s db:82; curl -sm 0.2 tftp://db:82/a; curl -sm 0.2 db:81',
  );
  await until('the denial is counted', async () => (await edgesByName(host, 'backup')).has('db:81 denied'));
  await expectBackup(host);
  if (PLUGIN_FOLDER !== '') return;
  const stoppedAt = performance.now();
  await restart(host);
  await expectBackup(host);
  const { hosts } = await callApi<api.History>(host, '/v1/history');
  // Other files of the scene may have left earlier gaps. Both times of a gap are rounded to seconds.
  const secondsSinceStop = (performance.now() - stoppedAt) / 1000 + 1;
  const isNew = ({ secondsAgo, seconds }: api.Gap): boolean => secondsAgo - seconds <= secondsSinceStop;
  assert.deepEqual(
    hosts.map(({ reason, gaps }) => [reason, gaps?.filter(isNew).map((gap) => gap.reason)]),
    [['started', ['stopped']]],
  );
});

test.long('20,000 allowed connections are all counted, and erase no denial', async (host) => {
  await runOnce(host, 'busy', "curl -so /dev/null -Z --parallel-max 8 'db/?[1-20000]' >/dev/null");
  assert.equal((await edgesByName(host, 'busy')).get('db:80 allowed')?.connections, 20_000);
  await expectBackup(host);
});

test.long('a full disk costs no traffic, and the status warns until there is room', async (host, context) => {
  if (PLUGIN_FOLDER !== '')
    return context.skip('dockerd starts the plugin again before the small disk is mounted');
  const small = `cp -a ${FOLDER} /run/kept; mount -t tmpfs -o size=256k none ${FOLDER}; cp -a /run/kept/. ${FOLDER}`;
  await restart(host, `${small}; dd if=/dev/zero of=${FOLDER}/filler; true`);
  await until('the status warns', async () =>
    /cannot write the history.*no space left/.test((await historyStatus(host)).message),
  );
  await runOnce(host, 'busy', 'curl -sf store.test:81');
  assert.equal(await runOnce(host, 'busy', 'curl -sf db'), 'db');
  await host.run(['rm', `${FOLDER}/filler`]);
  await runOnce(host, 'other', 'curl -s store.test');
  await until('the status is Ok', async () => (await historyStatus(host)).state === 'ok');
  assert.equal((await edgesByName(host, 'busy')).get('db:80 allowed')?.connections, 20_001);
  await restart(host, `umount ${FOLDER}`);
});

test.long('the history outlasts a power failure', async (host) => {
  await host.reboot();
  if (PLUGIN_FOLDER === '') await host.agent(); // dockerd starts a managed plugin itself
  await host.startDockerd();
  if (PLUGIN_FOLDER !== '') await host.agent();
  await expectBackup(host);
});

test.long('the last connection of each short job is suggested', async (host) => {
  const jobs = Array.from({ length: 20 }, (_, at) => `job${at}`);
  for (const job of jobs) await runOnce(host, job, 'curl -s store.test');
  const all = await callApi<api.PolicySuggestion[]>(host, '/v1/policy/suggestions');
  for (const job of jobs)
    assert.deepEqual(all.find(({ name }) => name === job)?.egress, ['store.test:80'], job);
});
