/** Tests services under load: even shares, a killed backend, a killed agent, and replicas that Compose recreates. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { AgentService } from './agent-service.ts';
import { callApi } from './api.ts';
import { compile } from './compile.ts';
import { IMAGE, importLabImage, remove, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import type { Load } from './load-client.ts';
import { LoadClient } from './load.ts';
import { create } from './network-tests.ts';
import { seeded } from './policy-model.ts';
import { sleep, until } from './run.ts';

const CONNECTIONS = 3_000;
/** Largest difference from an even share. A random spread exceeds it once in 3,000 runs. */
const TOLERANCE = 0.1;
const HELD = 30;
const KILLS = sized(6, 6, 50);
const LIFE_MS = 500;
/** Kills until one of them meets an agent that is ready. */
const STARTS = 5;
const PORT = 9000;
const LABEL = `weir.service=web:${PORT}`;
/** By the letter that they send. */
const BACKENDS = { a: 'web-a', b: 'web-b', c: 'web-c' };

let agent: AgentService;
const services = lab({ name: 'load' }, async (host) => {
  await importLabImage(host, [await compile(host, 'talk')]);
  agent = await AgentService.start(host);
  await create(host, 'app');
  await start(host, 'client', { network: 'app', command: ['sleep', '1d'] });
});

/** Returns the service's address when it has three healthy backends. */
function addressOf(host: LabHost): Promise<string> {
  return until('web has three healthy backends', async () => {
    const [web] = await callApi<api.Service[]>(host, '/v1/services?name=web');
    const healthy = web?.backends.filter(({ state }) => state === 'healthy');
    return healthy?.length === 3 && web?.addresses[0];
  });
}

/** Starts three backends. Returns the service's address. */
async function startBackends(host: LabHost): Promise<string> {
  for (const [letter, name] of Object.entries(BACKENDS)) {
    const command = ['talk', 'serve', String(PORT), letter];
    await start(host, name, { network: 'app', labels: [LABEL], command });
  }
  return addressOf(host);
}

/** Waits until a hundred connections in a row succeed, so none goes to a killed backend. Returns the time. */
async function whenAvoided(host: LabHost, address: string): Promise<number> {
  const count = ['exec', 'client', 'talk', 'count', address, String(PORT), '100'];
  await until('the killed backend is avoided', async () => (await host.attemptDocker(...count)).code === 0);
  return Date.now();
}

/** Asserts that only connections to backend b have ended, and only requests on the way to it when it was killed. */
function assertOthersContinue({ open, ended, broken }: Load): void {
  assert.deepEqual(Object.keys(ended), ['b']);
  assert.equal((open['a'] ?? 0) + (open['c'] ?? 0) + (ended['b'] ?? 0), HELD);
  assert.ok(broken.length <= LoadClient.AT_ONCE, broken.join('\n'));
}

services.test(`${CONNECTIONS} connections are spread evenly over three backends`, async (host, context) => {
  const count = ['talk', 'count', await startBackends(host), String(PORT), String(CONNECTIONS)];
  const letters = await host.docker('exec', 'client', ...count);
  const shares = Object.keys(BACKENDS).map((letter) => letters.split(letter).length - 1);
  context.diagnostic(`${shares.join(' + ')} connections`);
  const even = CONNECTIONS / shares.length;
  for (const share of shares) assert.ok(Math.abs(share - even) <= even * TOLERANCE, `${share}`);
  await remove(host, ...Object.values(BACKENDS));
});

services.test(
  'new connections avoid a killed backend, and connections to the others continue',
  async (host, context) => {
    const address = await startBackends(host);
    const client = await LoadClient.start(host, 'client', [address, PORT, HELD]);
    await sleep(1_000);
    const killed = Date.now();
    await host.docker('kill', BACKENDS.b);
    const avoided = await whenAvoided(host, address);
    await sleep(1_000);
    const load = await client.finish();
    const { refused, lastRefused } = load;
    const until = refused === 0 ? '' : `, the last one ${lastRefused - killed} ms after the kill`;
    context.diagnostic(`${refused} connections refused${until}`);
    assertOthersContinue(load);
    assert.ok(load.lastRefusedStart <= avoided, 'a later first or second attempt was refused');
    await remove(host, ...Object.values(BACKENDS));
  },
);

/** Kills the agent repeatedly, mostly during its start. An agent is ready at the end. */
async function killAgents(kills: number): Promise<void> {
  const random = seeded(kills);
  for (let kill = 0; kill < kills; kill++) {
    await sleep(random() * LIFE_MS);
    await agent.end('SIGKILL');
    if (kill % STARTS === STARTS - 1) await agent.ready();
  }
  await agent.ready();
}

services.test.long(
  `${KILLS} kills of the agent do not affect connections, also if a backend is killed meanwhile`,
  async (host, context) => {
    const address = await startBackends(host);
    const client = await LoadClient.start(host, 'client', [address, PORT, HELD]);
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', BACKENDS.b);
    const half = Math.floor(KILLS / 2);
    await killAgents(half);
    await agent.end('SIGKILL');
    const killed = Date.now();
    await host.run(['kill', '-KILL', pid]); // `docker kill` would wait for an agent that lives long enough
    await agent.ready();
    const ready = Date.now();
    const avoided = await whenAvoided(host, address);
    await killAgents(KILLS - half - 1);
    const load = await client.finish();
    const { refused, lastRefused, failed } = load;
    context.diagnostic(`${refused} connections refused, ${failed.length} of them twice`);
    context.diagnostic(
      `agent ready after ${ready - killed} ms, last refusal after ${lastRefused - killed} ms`,
    );
    assertOthersContinue(load);
    assert.ok(refused === 0 || (lastRefused >= killed && load.lastRefusedStart <= avoided));
    await remove(host, ...Object.values(BACKENDS));
  },
);

services.test.long(
  'no request is lost while Compose recreates one backend after the other',
  async (host, context) => {
    const file = join(host.machine.folder, 'compose.yaml');
    const backend = {
      image: IMAGE,
      command: ['talk', 'serve', String(PORT), 'r'],
      labels: [LABEL],
      stop_signal: 'SIGUSR1', // which the server ignores, so it continues until the end of the grace period
      stop_grace_period: '2s',
    };
    const names = Object.values(BACKENDS);
    const networks = { default: { external: true, name: 'app' } };
    const document = {
      version: '3.8',
      services: Object.fromEntries(names.map((name) => [name, backend])),
      networks,
    };
    writeFileSync(file, JSON.stringify(document));
    const up = ['-p', 'site', '-f', file, 'up', '-d'];
    await host.compose(...up);
    const client = await LoadClient.start(host, 'client', [await addressOf(host), PORT, 0]);
    for (const name of names) await host.compose(...up, '--force-recreate', name);
    const { answered, refused, failed, broken } = await client.finish();
    context.diagnostic(`${answered['r']} requests, ${refused} refused once`);
    assert.deepEqual([failed, broken], [[], []]);
  },
);
