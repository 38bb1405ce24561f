/** Twelve hosts run the same start script at once, and again while some are killed and replaced. Nobody helps. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, statusOf } from './api.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { Fleet } from './fleet.ts';
import { type LabHost, WEIR } from './host.ts';
import { until } from './run.ts';

const NETWORK = '{ driver: weir, ipam: { driver: weir }, driver_opts: { weir.span: cluster } }';
const STACK = `version: '2.4'
services:
  web: { image: ${IMAGE}, command: httpd -f -p 80 -h /etc, stop_signal: SIGKILL, networks: [front, back] }
networks:
  front: ${NETWORK}
  back: ${NETWORK}`;
const SLOW_MS = 240_000;

let fleet: Fleet;
let first: LabHost;
const tokens = { core: '', web: '' };

async function add(name: string, number: number): Promise<LabHost> {
  const host = await fleet.add(name, number);
  await importLabImage(host);
  writeFileSync(join(host.machine.folder, 'compose.yaml'), STACK);
  return host;
}

async function startScript(name: string): Promise<void> {
  const host = fleet.hosts.get(name)!;
  const token = name.startsWith('core') ? tokens.core : tokens.web;
  await host.run([WEIR, 'cluster', 'join', token], { timeoutMs: SLOW_MS });
  await host.compose('-p', 'shop', '-f', join(host.machine.folder, 'compose.yaml'), 'up', '-d');
}

async function runEverywhere(except?: string): Promise<void> {
  const names = [...fleet.hosts.keys()].filter((name) => name !== except);
  const results = await Promise.allSettled(names.map(startScript));
  assert.deepEqual(
    results.flatMap((each) => (each.status === 'rejected' ? String(each.reason) : [])),
    [],
  );
}

async function problems(): Promise<string[]> {
  const found = [...fleet.hosts].map(async ([name, host]) =>
    Object.entries((await statusOf(host)).components).flatMap(([part, { state, message }]) =>
      state === 'ok' ? [] : `${name}, ${part}: ${message}`,
    ),
  );
  await sleep(1000); // more frequent requests would slow the hosts down
  return (await Promise.all(found)).flat();
}

/** Returns the addresses of all containers, after it has checked that each has two of its own. */
async function expectDistinctAddresses(): Promise<string[]> {
  const hosts = [...fleet.hosts.values()];
  const endpoints = await Promise.all(hosts.map((host) => callApi<api.Endpoint[]>(host, '/v1/endpoints')));
  const addresses = endpoints.flat().map(({ ipv4 }) => ipv4);
  assert.equal(new Set(addresses).size, 2 * hosts.length, addresses.join(' '));
  return addresses;
}

async function expectWorking(): Promise<void> {
  const isOk = async (): Promise<boolean> => (await problems()).length === 0;
  await until('every status is Ok', isOk, SLOW_MS).catch(async () => assert.deepEqual(await problems(), []));
  const nodes = await callApi<api.Node[]>(first, '/v1/nodes');
  assert.deepEqual(
    nodes.map(({ name }) => name),
    [...fleet.hosts.keys()].toSorted(),
  );
  const hosts = [...fleet.hosts.values()];
  const addresses = await expectDistinctAddresses();
  const script = 'for address; do curl -fsS -m 60 -o /dev/null $address/passwd; done';
  for (const host of hosts) await host.docker('exec', 'shop_web_1', 'sh', '-ec', script, 'sh', ...addresses);
}

async function members(): Promise<string[]> {
  const status = await callApi<api.ClusterStatus>(first, '/v1/cluster');
  return status.members.flatMap(({ url, role }) =>
    ['leader', 'follower'].includes(role) ? new URL(url).hostname : [],
  );
}

before(async () => {
  fleet = await Fleet.start();
  for (let number = 1; number <= 12; number++) await add(`${number <= 3 ? 'core' : 'web'}${number}`, number);
  first = fleet.hosts.get('core1')!;
  for (let round = 0; round < 2; round++) await first.weir('cluster', 'init');
  tokens.core = await first.weir('cluster', 'token', 'create', 'core');
  tokens.web = await first.weir('cluster', 'token', 'create', 'web', '--temporary', '1m');
});
after(() => fleet[Symbol.asyncDispose]());

test('all hosts join and start the stack at once, and only the permanent ones run etcd', async () => {
  await runEverywhere();
  await until('etcd has three members', async () => (await members()).length === 3, SLOW_MS);
  assert.deepEqual(await members(), ['192.168.81.1', '192.168.81.2', '192.168.81.3']);
  await expectWorking();
});

test('a living host is not replaced, even with a stopped agent', async () => {
  const twin = await fleet.add('twin', 30);
  await twin.killAgent();
  await twin.agent(['--node-name', 'web4']);
  await fleet.hosts.get('web4')!.killAgent();
  const { stderr } = await twin.attempt(['timeout', '70', WEIR, 'cluster', 'join', tokens.web]);
  assert.match(stderr, /has a host web4 already/);
  await fleet.kill('twin');
  await fleet.hosts.get('web4')!.agent(['--node-name', 'web4']);
  await expectWorking();
});

test('the script runs again while hosts are killed and replaced, and no other agent restarts', async () => {
  const starts = (): number[] =>
    ['core1', 'core3', 'web5'].map(
      (name) => fleet.hosts.get(name)!.agentLog(Infinity).split('starting again').length - 1,
    );
  const before = starts();
  for (const name of ['core2', 'web10', 'web11']) await fleet.kill(name);
  await add('core2', 22);
  await add('web20', 10);
  await add('web21', 21);
  await Promise.all([runEverywhere('web12'), fleet.kill('web12')]);
  await until('etcd has three members', async () => (await members()).length === 3, SLOW_MS);
  await expectWorking();
  assert.deepEqual(
    [await members(), starts(), before],
    [
      ['192.168.81.1', '192.168.81.22', '192.168.81.3'],
      [1, 1, 1],
      [1, 1, 1],
    ],
  );
});

test('temporary hosts return by themselves after an outage, although others have got their addresses', async () => {
  const away = ['web4', 'web5'];
  const reconnects = await Promise.all(away.map((name) => fleet.cutOff(name)));
  const isEvicted = async (): Promise<boolean> =>
    !(await callApi<api.Node[]>(first, '/v1/nodes')).some(({ name }) => away.includes(name));
  await until('they are evicted', isEvicted, SLOW_MS);
  await Promise.all([add('web22', 23), add('web23', 24)]);
  await Promise.all(['web22', 'web23'].map(startScript));
  for (const reconnect of reconnects) await reconnect();
  await startScript('web5');
  await until(
    'they are back',
    async () => (await callApi<api.Node[]>(first, '/v1/nodes')).length === fleet.hosts.size,
    SLOW_MS,
  );
  // A status is Ok once the old addresses are gone, which is before the restarted container serves again.
  await eventually(async () => {
    await expectDistinctAddresses();
    for (const name of away)
      await fleet.hosts.get(name)!.docker('exec', 'shop_web_1', 'curl', '-fsS', '127.0.0.1/passwd');
  });
  await expectWorking();
  assert.match(away.map((name) => fleet.hosts.get(name)!.agentLog(Infinity)).join(), /restarted a container/);
});
