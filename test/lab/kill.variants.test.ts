/** Invariant 2: the agent can be killed at any time without an effect on traffic, policy or stored state. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, type TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
// past the index: only the agent lists all features, and it has no index
import { FEATURES } from '../../agent/features.ts';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { callApi, setPolicy } from './api.ts';
import { type Attachment, ATTACHMENTS } from './attachments.ts';
import { compile } from './compile.ts';
import { importLabImage, remove, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { finish, send, sendCommand, startReceiver } from './probe.ts';
import type { Stream, Tally } from './probe.ts';
import { seeded } from './policy-model.ts';
import { sleep, until } from './run.ts';

const KILLS = sized(2, 5, 50);
const COLLECTED_MS = 120_000;
const NETWORK = 'ring';
/** The exact names of the features' files, which the agent writes at any time. A temporary file beside one is a leak. */
const STATE_FILES = new Set(
  FEATURES.flatMap(({ stateFiles = [] }) => stateFiles.map((pattern) => pattern.replace('*', ''))),
);
/** By name: role, kind of flow, interval between datagrams in µs. */
const TALKERS = [
  ['stream', 'friend', 'stream', '1000'],
  ['connects', 'friend', 'connect', '5000'],
  ['refused', 'stranger', 'connect', '5000'],
] as const;

/** The summary that talk.c prints at its end. */
interface Talked {
  sent: number;
  answered: number;
  again: number;
}

interface Footprint {
  links: string[];
  routes: string[];
  pins: string[];
  files: string[];
  endpoints: number;
  bpfEndpoints: number;
  allocated: number;
}

let bare: Footprint;

async function prepare(host: LabHost, attachment: Attachment): Promise<void> {
  await importLabImage(host, [await compile(host, 'talk')]);
  await host.agent();
  await attachment.createNetwork(host, NETWORK);
  await setPolicy(host, [
    {
      endpointSelector: { matchLabels: { role: 'target' } },
      ingress: [{ fromEndpoints: [{ matchLabels: { role: 'friend' } }] }],
    },
  ]);
  bare = await footprint(host);
}

/** Everything that can be leaked when a container is removed. */
async function footprint(host: LabHost): Promise<Footprint> {
  const lines = async (...command: string[]): Promise<string[]> =>
    (await host.run(command)).split('\n').filter(Boolean);
  const links = (await lines('ip', '-o', 'link')).map((line) => /^\d+: ([^:@]+)/.exec(line)?.[1] ?? '');
  const pools = await callApi<api.Pool[]>(host, '/v1/ipam');
  return {
    links: links.filter((name) => !name.startsWith('docker')).toSorted(),
    routes: (await lines('ip', '-4', 'route', 'show', 'table', 'all')).filter(
      (line) => !line.includes('docker0'),
    ),
    // The programs for Docker's DNS server stay loaded from the first container on. A new bridge gets its own a little later.
    pins: await lines('find', '/sys/fs/bpf', '-not', '-path', '*/weir/resolver*', '-not', '-name', 'br-*'),
    files: readdirSync(`/proc/${host.machine.pid}/root/var/lib/weir`)
      .filter((name) => !STATE_FILES.has(name))
      .toSorted(),
    endpoints: (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).length,
    bpfEndpoints: (await callApi<api.BpfEndpoint[]>(host, '/v1/bpf/endpoint')).length,
    allocated: pools.reduce((sum, pool) => sum + pool.allocated, 0),
  };
}

/** Kills the agent repeatedly, at evenly distributed times of its life. An agent is running at the end. */
async function killRepeatedly(host: LabHost): Promise<void> {
  const random = seeded(KILLS);
  for (let round = 0; round < KILLS; round++) {
    const agent = host.spawnAgent();
    if (round % 2 === 0) await agent.ready();
    await sleep(random() * (round % 2 === 0 ? 1200 : 500));
    await agent.kill();
  }
  await host.agent();
}

/**
 * Runs short-lived containers one after the other until `stopped` and one has run. Containers can fail to start when the agent is killed.
 */
async function runContainers(
  host: LabHost,
  to: string,
  stopped: () => boolean,
): Promise<{ started: number; failed: number }> {
  const tally = { started: 0, failed: 0 };
  while (!stopped() || tally.started === 0) {
    const stream = { tag: 's', to, port: 9000, count: 5, intervalUs: 1000 };
    try {
      await send(host, { network: NETWORK, labels: ['role=stranger'] }, stream);
      tally.started++;
    } catch {
      tally.failed++;
    }
  }
  return tally;
}

/** Starts allowed and denied flows of UDP and TCP. Returns the address of the receiver of datagrams. */
async function startFlows(host: LabHost, attachment: Attachment): Promise<string> {
  const startSender = (name: string, role: string, stream: Stream): Promise<string> =>
    attachment.start(host, name, {
      network: NETWORK,
      labels: [`role=${role}`],
      command: sendCommand(stream),
    });
  const to = await startReceiver(host, 'target', { network: NETWORK, labels: ['role=target'], port: 9000 });
  const endless = { to, port: 9000, count: 0 };
  await startSender('steady', 'friend', { ...endless, tag: 'e', intervalUs: 1000 });
  await startSender('fresh', 'friend', { ...endless, tag: 'n', intervalUs: 5000, fresh: true });
  await startSender('denied', 'stranger', { ...endless, tag: 'd', intervalUs: 5000, fresh: true });
  const options = { network: NETWORK, labels: ['role=target'], command: ['talk', 'serve', '9001'] };
  const server = await start(host, 'server', options);
  for (const [name, role, mode, intervalUs] of TALKERS) {
    const command = ['talk', mode, server, '9001', intervalUs];
    await attachment.start(host, name, { network: NETWORK, labels: [`role=${role}`], command });
  }
  return to;
}

async function keepsFlows(host: LabHost, attachment: Attachment, context: TestContext): Promise<void> {
  const to = await startFlows(host, attachment);
  await host.weir('status');
  let over = false;
  const containers = Promise.all([1, 2, 3].map(() => runContainers(host, to, () => over)));
  await host.killAgent();
  await killRepeatedly(host);
  over = true;
  const tally = await containers;
  const started = tally.reduce((sum, one) => sum + one.started, 0);
  const failed = tally.reduce((sum, one) => sum + one.failed, 0);
  const sent: number[] = [];
  for (const name of ['steady', 'fresh', 'denied'])
    sent.push((await finish<{ sent: number }>(host, name)).sent);
  const [steady = 0, fresh = 0, denied = 0] = sent;
  context.diagnostic(
    `${steady} + ${fresh} datagrams allowed, ${denied} denied; ${started} containers started, ${failed} failed to`,
  );
  assert.ok(denied > 0 && started > 0);
  const talked: Talked[] = [];
  for (const [name] of TALKERS) talked.push(await finish<Talked>(host, name));
  const [stream, connects, refused] = talked as [Talked, Talked, Talked];
  context.diagnostic(`TCP: ${JSON.stringify({ stream, connects, refused })}`);
  for (const { sent } of [stream, connects]) assert.ok(sent > 10);
  assert.ok(refused.sent > 0); // each attempt waits for its timeout
  for (const allowed of [stream, connects])
    assert.deepEqual(allowed, { ...allowed, answered: allowed.sent, again: 0 });
  assert.equal(refused.answered, 0);
  const tallies = await finish<Record<string, Tally>>(host, 'target');
  assert.deepEqual(tallies, {
    e: { received: steady, last: steady - 1 },
    n: { received: fresh, last: fresh - 1 },
  });
}

async function leaksNothing(host: LabHost): Promise<void> {
  await remove(host);
  // State of interrupted calls is kept as long as dockerd may repeat them.
  const deadline = Date.now() + COLLECTED_MS;
  while (!isDeepStrictEqual(await footprint(host), bare) && Date.now() < deadline) await sleep(500);
  assert.deepEqual(await footprint(host), bare);
}

async function removesEnded(host: LabHost, attachment: Attachment): Promise<void> {
  await start(host, 'stays', { network: NETWORK });
  await start(host, 'goes', { network: NETWORK });
  await attachment.ready(host);
  await host.killAgent();
  const killed = host.docker('kill', 'goes'); // dockerd can repeat its calls until the agent runs again
  await sleep(500);
  await host.agent();
  await killed;
  const names = await until('the dead endpoint is gone', async () => {
    const endpoints = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
    return endpoints.length === 1 && endpoints.map((endpoint) => endpoint.containerName);
  });
  assert.deepEqual(names, ['stays']);
}

for (const attachment of ATTACHMENTS)
  describe(attachment.title, () => {
    const { test } = lab({ name: 'kill' }, (host) => prepare(host, attachment));
    test(`${KILLS} kills: no loss on allowed flows, no packet on denied ones`, (host, context) =>
      keepsFlows(host, attachment, context));
    test('leaks no address, interface, route, map entry or file', leaksNothing);
    test('removes a container that ended while the agent was not running', (host) =>
      removesEnded(host, attachment));
  });
