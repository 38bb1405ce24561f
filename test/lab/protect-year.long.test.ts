/** A year in the life of a protected Compose stack. After each event, what it needs works, and nothing else does. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import type { AgentProcess } from './agent-process.ts';
import { statusOf } from './api.ts';
import { addressOf, IMAGE, importLabImage } from './containers.ts';
import { cannotConnect, isDropped, isNameRefused } from './denials.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import { decide, entryId, fetches, HOST, openEntries, PUBLIC, ROUTER, startSites } from './protect-lab.ts';

const SERVE = 'echo hello >/www/index.html; httpd -p 81 -h /www; exec httpd -f -p 80 -h /www';
/** Leaves a file if its very first packet reaches the world. */
const LEAKING = `(curl -sf -m 3 -o /leaked ${PUBLIC}:8000 &) ; ${SERVE}`;
const services: Record<string, object> = { web: { ports: ['8080:80'] }, db: {}, torrent: {} };
let [file, clones, messages] = ['', 0, ''];
let lan: Lan;
let agent: Awaited<ReturnType<LabHost['agent']>>;
let outside: Awaited<ReturnType<typeof startSites>>;
after(() => lan[Symbol.asyncDispose]());

const { test } = lab({ name: 'year' }, async (host) => {
  lan = await Lan.start('year-lan');
  [agent] = await Promise.all([host.agent(), importLabImage(host)]);
  outside = await startSites(lan, host);
});

/** Writes the stack into a new clone, and starts it from there. */
async function deploy(host: LabHost, image = IMAGE): Promise<void> {
  const folder = join(host.machine.folder, `clone${clones++}`, 'shop');
  mkdirSync(folder, { recursive: true });
  const common = { image, restart: 'unless-stopped', stop_signal: 'SIGKILL', command: ['sh', '-c', SERVE] };
  const all = Object.entries(services).map(([name, own]) => [
    name,
    { ...common, container_name: name, ...own },
  ]);
  const backup = {
    image,
    profiles: ['jobs'],
    command: ['sh', '-c', 'curl -sSf -m 30 db && curl -sSf -m 30 backup.example:8000'],
  };
  const stack = {
    services: { ...Object.fromEntries(all), backup },
    networks: { default: { driver: DRIVER } },
  };
  writeFileSync((file = join(folder, 'compose.yaml')), JSON.stringify(stack));
  await host.compose('-f', file, 'up', '-d', '--remove-orphans');
}

/** Starts a receiver on the router, and returns the agent's flags for it. */
async function startWebhook(host: LabHost): Promise<string[]> {
  const serve =
    "http.createServer((request, response) => request.on('data', (data) => console.log(`${data}`)).on('end', () => response.end())).listen(9000)";
  outside.background([process.execPath, '-e', serve]).stdout!.on('data', (data) => (messages += data));
  const path = join(host.machine.folder, 'webhooks');
  writeFileSync(path, `json http://${ROUTER}:9000/\n`, { mode: 0o600 });
  return ['--notify-file', path, '--notify-wait=0'];
}

async function use(host: LabHost): Promise<void> {
  await fetches(host, 'web', 'db', 'api.example');
  await eventually(() => outside.run(['curl', '-sSf', '--noproxy', '*', '-m', '5', `${HOST}:8080`]));
  await host.compose('-f', file, 'run', '--rm', '-T', 'backup');
}

async function check(host: LabHost): Promise<void> {
  await use(host);
  await fetches(host, 'torrent', '203.0.113.250:8000');
  assert.ok(await isDropped(host, 'torrent', ROUTER, 8000));
  assert.ok(await isDropped(host, 'db', PUBLIC, 8000));
  assert.ok(await isDropped(host, 'web', await addressOf(host, 'db', 'shop_default'), 81));
  assert.ok(await isNameRefused(host, 'web', 'ads.example'));
  assert.equal(await host.docker('exec', 'db', 'find', '/', '-maxdepth', '1', '-name', 'leaked'), '');
  await eventually(async () => {
    const status = await statusOf(host);
    assert.equal(status.state, 'ok', JSON.stringify(status));
  });
}

test('the stack learns across a restart of the agent, and is enforced without a restart of a container', async (host) => {
  await deploy(host);
  const { Pid } = (await host.inspect('web')).State;
  await host.weir('protect', '--all');
  await use(host);
  await host.runIn('torrent', 'curl', '-sSf', 'http://203.0.113.[1-60]:8000');
  assert.match(await host.weir('ps'), /^web +learning/m);
  await host.weir('protect', '--all', '--enforce', '--dry-run');
  await (agent as AgentProcess).stop();
  agent = await host.agent(await startWebhook(host));
  assert.match(await host.weir('protect', '--all', '--enforce', '--yes'), /internet:8000\/tcp/);
  assert.deepEqual([...(await openEntries(host)).keys()], []);
  assert.match(await host.weir('ps'), /^web +restricted/m);
  assert.equal((await host.inspect('web')).State.Pid, Pid);
  await check(host);
  await eventually(() => assert.match(messages, /shop\/torrent: .* 192/));
});

test('the rules hold from the first packet after down, a new clone and another image', async (host) => {
  await host.compose('-f', file, 'down');
  await host.image('second');
  services['db'] = { command: ['sh', '-c', LEAKING] };
  await deploy(host, 'second');
  await check(host);
});

test('an added service takes no decision', async (host) => {
  services['cache'] = {};
  await deploy(host, 'second');
  await fetches(host, 'web', 'cache');
  await entryId(host, 'new shop/web shop/cache 80/tcp');
  await host.weir('protect', 'shop', '--enforce', '--yes');
  await fetches(host, 'web', 'cache');
  assert.ok(await isDropped(host, 'db', await addressOf(host, 'cache', 'shop_default')));
  assert.doesNotMatch([...(await openEntries(host)).keys()].join(), /web shop\/cache/);
});

test('a renamed service is reported, and enforced when the project has learned again', async (host) => {
  delete services['cache'];
  services['valkey'] = {};
  await deploy(host, 'second');
  await entryId(host, 'new shop/valkey (new service)');
  await host.weir('protect', 'shop', '--for', '1h', '--yes');
  await fetches(host, 'web', 'valkey', 'new.example');
  await host.weir('protect', 'shop', '--for', '1s', '--yes');
  await eventually(async () => assert.match(await host.weir('protect'), /^shop +enforced/m));
  await fetches(host, 'web', 'valkey', 'new.example');
  await check(host);
});

test('the rules hold for running traffic while an upgrade replaces programs and maps', async (host) => {
  const db = await addressOf(host, 'db', 'shop_default');
  const policyMap = () => host.run(['stat', '-c', '%i', '/sys/fs/bpf/weir/maps/weir_policy']);
  const former = await policyMap();
  const done = new AbortController();
  const repeat = async (probe: () => Promise<unknown>): Promise<void> => {
    while (!done.signal.aborted) await probe();
  };
  const upgrade = async (): Promise<void> => {
    await (agent as AgentProcess).stop();
    agent = await host.agent(['--bpf-map-size', 'policy=30000']);
  };
  // The denied clients do not wait for each other, so that they also probe a short gap.
  const leaks = `for i in $(seq 50); do curl -s -m 1 ${db}:81 & curl -s -m 1 ${ROUTER}:8000 & usleep 20000; done`;
  await Promise.all([
    repeat(() => host.runIn('web', 'curl', '-sSf', '-m', '30', db, '-H', 'Host: api.example', PUBLIC)),
    repeat(async () => assert.equal((await host.attemptIn('web', 'sh', '-c', leaks)).stdout, '')),
    upgrade().finally(() => done.abort()),
  ]);
  assert.notEqual(await policyMap(), former);
  await check(host);
});

test('timed permissions are suspended while the agent is stopped', async (host) => {
  const id = await entryId(host, `denied shop/db ${PUBLIC} 8000/tcp`);
  await host.weir('review', '--allow', id, '--for', '1h');
  await host.weir('protect', 'shop/valkey', '--for', '1h', '--yes');
  await fetches(host, 'db', `${PUBLIC}:8000`);
  await fetches(host, 'valkey', `${ROUTER}:8000`);
  await (agent as AgentProcess).stop();
  assert.ok(await cannotConnect(host, 'db', PUBLIC, 8000));
  assert.ok(await cannotConnect(host, 'valkey', PUBLIC, 8000));
  await fetches(host, 'valkey', `${ROUTER}:8000`);
  agent = await host.agent();
  for (const client of ['db', 'valkey']) await fetches(host, client, `${PUBLIC}:8000`);
  await host.weir('review', '--undo', id);
  await check(host);
});

test('rules, decisions and open entries outlast a power cut', async (host) => {
  await decide(host, 'deny', `denied shop/db ${PUBLIC} 8000/tcp`);
  const id = await entryId(host, 'denied shop/web ads.example lookup');
  await eventually(() => host.run(['grep', '-q', id, '/var/lib/weir/review.json']));
  await host.reboot();
  await host.agent();
  await host.startDockerd();
  await entryId(host, 'denied shop/web ads.example lookup');
  await check(host);
  assert.equal((await openEntries(host)).has(`denied shop/db ${PUBLIC} 8000/tcp`), false);
});
