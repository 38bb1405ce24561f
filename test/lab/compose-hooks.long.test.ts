/** The containers that Compose starts for `run`, and from 5.3 on for `pre_start`. The latter lack the labels of their service. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { peer } from '../support/peers.ts';
import { IMAGE, importLabImage, reaches, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { attempt, type Result, run, until } from './run.ts';

const COMPOSE = join(peer('compose'), 'bin/docker-compose');
const SERVERS = ['db', 'cache'];
const addresses = new Map<string, string>();

const shared = lab({ name: 'hooks', hasContainerdStore: true }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  await host.docker('network', 'create', 'bridged');
  for (const name of SERVERS) addresses.set(name, await start(host, name, { network: 'shop' }));
});

function test(title: string, body: (host: LabHost) => Promise<void>): void {
  shared.test(title, async (host) => {
    rmSync(outbox(), { recursive: true, force: true });
    mkdirSync(outbox());
    try {
      await body(host);
    } finally {
      await compose('down', '-t', '0');
    }
  });
}

const outbox = (): string => join(shared.host.machine.folder, 'outbox');
const file = (): string => join(shared.host.machine.folder, 'hooks.json');

function compose(...command: string[]): Promise<Result> {
  const env = { DOCKER_HOST: `unix://${shared.host.dockerSocket}` };
  return shared.host.attempt([COMPOSE, '-f', file(), ...command], { env });
}

function define(service: object, script: string, hook: object = {}): void {
  const app = {
    image: IMAGE,
    command: ['sleep', '600'],
    networks: ['shop'],
    volumes: [`${outbox()}:/out`],
    pre_start: [{ command: ['sh', '-c', script], ...hook }],
    ...service,
  };
  const networks = { shop: { external: true }, bridged: { external: true } };
  writeFileSync(file(), JSON.stringify({ name: 'hooked', services: { app }, networks }));
}

/** Starts a service, and returns the servers that its hook has reached. */
async function reachedByHook(service: object, hook?: object): Promise<string[]> {
  const tries = SERVERS.map(
    (name) => `curl -s --connect-timeout 1.5 ${addresses.get(name)} >>/out/reached &`,
  );
  define(service, `: >/out/reached; ${tries.join(' ')} wait`, hook);
  const { code, stderr } = await compose('up', '-d', '-t', '0', '--force-recreate');
  assert.equal(code, 0, stderr);
  const reached = readFileSync(join(outbox(), 'reached'), 'utf8');
  return SERVERS.filter((name) => reached.includes(name));
}

test("a hook has the rules in its service's labels, at the first start and after a change", async () => {
  assert.deepEqual(await reachedByHook({ labels: { 'weir.egress': 'none' } }), []);
  assert.deepEqual(await reachedByHook({ labels: { 'weir.egress': 'db:80' }, scale: 2 }), ['db']);
  assert.deepEqual(await reachedByHook({}), SERVERS);
});

test('a hook has the rules of its service if its image has the labels that Compose sets', async (host) => {
  const labels = ['project=hooked', 'service=app', 'version='];
  await host.docker('create', '--name', 'draft', IMAGE, 'true');
  await host.docker(
    'commit',
    ...labels.flatMap((each) => ['-c', `LABEL com.docker.compose.${each}`]),
    'draft',
    'built',
  );
  const rules = { labels: { 'weir.egress': 'db:80' } };
  assert.deepEqual(await reachedByHook({ ...rules, image: 'built' }), ['db']);
  assert.deepEqual(await reachedByHook(rules, { image: 'built' }), ['db']);
});

test("policy files select a hook by its service's labels and container name", async (host) => {
  const policy = join(host.machine.folder, 'policy.json');
  for (const matchLabels of [{ role: 'job' }, { 'weir:name': 'named' }]) {
    const egress = [{ toEndpoints: [{ matchLabels: { 'weir:name': 'cache' } }] }];
    writeFileSync(policy, JSON.stringify([{ endpointSelector: { matchLabels }, egress }]));
    await host.weir('policy', 'import', '--replace-all', policy);
    assert.deepEqual(await reachedByHook({ labels: { role: 'job' }, container_name: 'named' }), ['cache']);
  }
  await host.weir('policy', 'delete', '--all');
});

test('a hook is no backend of a service, and takes no port', async (host) => {
  await host.weir(
    'service',
    'create',
    'picked',
    '--network',
    'shop',
    '--port',
    '80',
    '--selector',
    'role=job',
  );
  const labels = { role: 'job', 'weir.service': 'front:80', 'weir.publish': '8081:80' };
  define({ labels, ports: ['8080:80'] }, 'touch /out/runs; until test -e /out/end; do sleep 0.1; done');
  const backends = async (): Promise<string[]> =>
    (await host.weirJson<api.Service[]>('service', 'list')).flatMap((each) =>
      each.backends.map(({ container }) => container ?? ''),
    );
  const up = compose('up', '-d');
  await until(
    'the hook runs',
    async () => (await attempt(['test', '-e', join(outbox(), 'runs')])).code === 0,
    60_000,
  );
  const [during, status] = [await backends(), await host.attemptWeir('status')];
  await run(['touch', join(outbox(), 'end')]);
  assert.equal((await up).code, 0);
  assert.deepEqual(during, []);
  assert.match(status.stdout, /no differences/);
  assert.deepEqual([...new Set(await backends())], ['hooked-app-1']);
});

test('a container of `compose run` has the rules of its service, and its clients only with --use-aliases', async (host) => {
  const labels = {
    role: 'job',
    'weir.service': 'front:80',
    'weir.publish': '8081:80',
    'weir.egress': 'db:80',
  };
  define({ labels, pre_start: undefined }, '');
  const backends = async (): Promise<string[]> => {
    const services = await host.weirJson<api.Service[]>('service', 'list');
    const names = services.flatMap((each) => each.backends.map(({ container }) => container ?? ''));
    return [...new Set(names)].toSorted();
  };
  assert.equal((await compose('up', '-d')).code, 0);
  try {
    assert.equal((await compose('run', '-d', '--name', 'task', 'app')).code, 0);
    assert.equal((await compose('run', '-d', '--name', 'stand-in', '--use-aliases', 'app')).code, 0);
    assert.deepEqual(await backends(), ['hooked-app-1', 'stand-in']);
    assert.equal(await reaches(host, 'task', addresses.get('db')!, 80), true);
    assert.equal(await reaches(host, 'task', addresses.get('cache')!, 80), false);
    await host.killAgent();
    await host.agent();
    assert.deepEqual(await backends(), ['hooked-app-1', 'stand-in']);
    assert.match((await host.attemptWeir('status')).stdout, /no differences/);
  } finally {
    await host.attemptDocker('rm', '-f', 'task', 'stand-in');
  }
});

test("a hook does not start without its service's container", async (host) => {
  define({ labels: { 'weir.egress': 'none' } }, 'false');
  assert.notEqual((await compose('up', '-d')).code, 0);
  const hook = await host.docker('ps', '-aq', '--filter', 'label=com.docker.compose.hook');
  await host.docker('rm', 'hooked-app-1');
  const { code, stderr } = await host.attemptDocker('start', hook);
  assert.notEqual(code, 0);
  assert.match(stderr, /hook of the Compose service app.*docker compose up/);
});
