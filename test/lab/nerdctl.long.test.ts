/** nerdctl and cnitool, from the PATH or from the peer `clients`, beside Docker and with weir's other features. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { callApi, edgesOf, statusOf } from './api.ts';
import { LabContainerd } from './containerd.ts';
import type { LabHost } from './host.ts';
import { BUNDLE, httpsLab, NETWORK, setSecret, SITE } from './https-lab.ts';
import { run, until } from './run.ts';

const SOCKET = '/run/own-containerd.sock';
const IMAGE = 'localhost/lab:1';
const SERVER = ['sh', '-c', 'echo web >/www/index.html; exec httpd -f -p 80 -h /www'];
const CURL = ['curl', '-4sS', '--noproxy', '*', '-m', '5', '--retry', '3', '--retry-connrefused'];
process.env['PATH'] += `:${peer('clients')}/bin`;
const shared = httpsLab('nerdctl');
let containerd: LabContainerd | undefined;

function test(title: string, body: (host: LabHost) => Promise<void>): void {
  shared.test(title, async (host) => {
    if (containerd === undefined) {
      containerd = new LabContainerd(host.machine, SOCKET);
      await containerd.start(NETWORK);
      // nerdctl does not start without the plugins of its default network
      const plugins = peer('containernetworking-plugins');
      await run(containerd.enter('cp', '-r', `${plugins}/usr/lib/cni/.`, '/opt/cni/bin'));
      await containerd.importImage(IMAGE, { 'weir.service': 'claimed:80' });
    }
    await body(host);
  });
}

function nerdctl(...words: string[]): Promise<string> {
  const flags = ['--address', SOCKET, '--cgroup-manager', 'cgroupfs', '--cni-path', '/opt/cni/bin'];
  return run(containerd!.enter('nerdctl', ...flags, ...words));
}

function create(name: string, flags: string[], command = ['sleep', '1d']): Promise<string> {
  const cgroup = `/${basename(shared.host.machine.folder)}`;
  const always = ['--name', name, '--network', NETWORK, '--cgroup-parent', cgroup, '--stop-timeout', '0'];
  return nerdctl('create', ...always, ...flags, IMAGE, ...command);
}

async function start(name: string, flags: string[], command?: string[]): Promise<api.Endpoint> {
  await create(name, flags, command);
  await nerdctl('start', name);
  return endpointOf(name);
}

const endpointOf = (name: string): Promise<api.Endpoint> => callApi(shared.host, `/v1/endpoints/${name}`);
const curl = (name: string, ...words: string[]): Promise<string> => nerdctl('exec', name, ...CURL, ...words);

test('nerdctl publishes a port, also after restarts, and its own labels stay hidden', async (host) => {
  const labels = ['-l', 'weir.ingress=host:80, client:80 GET /', '-l', 'weir.service=store:8000:80'];
  const web = await start('web', ['-p', '18080:80', ...labels], SERVER);
  assert.doesNotMatch(JSON.stringify(web), /nerdctl\/|containerd\.io|io\.containerd|claimed/);
  assert.equal(await host.run([...CURL, 'http://127.0.0.1:18080/']), 'web');
  await shared.restart();
  assert.equal(await host.run([...CURL, 'http://127.0.0.1:18080/']), 'web');
  await nerdctl('restart', '-t', '0', 'web');
  assert.equal(await host.run([...CURL, 'http://127.0.0.1:18080/']), 'web');
  assert.equal((await endpointOf('web')).ipv4, web.ipv4);
});

test("a new name applies, and status names the rules of a container in another one's network", async (host) => {
  await nerdctl(
    'create',
    '--name',
    'guest',
    '--network',
    'container:web',
    '-l',
    'weir.egress=none',
    IMAGE,
    'true',
  );
  const message = async (): Promise<string | undefined> =>
    (await statusOf(host)).components['guests']?.message;
  const expected = 'the label weir.egress of guest also restricts web, whose network it uses';
  await until('status warns', async () => (await message()) === expected, 30_000);
  await nerdctl('rm', 'guest');
  await until('the warning ends', async () => (await message()) === undefined);
  for (const [former, name] of [
    ['web', 'was'],
    ['was', 'web'],
  ] as const) {
    await nerdctl('rename', former, name);
    await until(
      'the name applies',
      async () => (await endpointOf(name).catch(() => undefined))?.containerName === name,
    );
  }
});

test('requests, secrets, services and allows work for a container of nerdctl', async (host) => {
  await setSecret(host, 'key', 'hidden', '--for', 'api.example', '--header', 'X-Key: {}');
  const web = await endpointOf('web');
  const address = web.ipv4.replace(/\d+$/, '77');
  const labels = ['-l', 'weir.egress=web:80, api.example:443 GET /v1/.*', '-l', 'weir.secrets=key'];
  const client = await start('client', ['--ip', address, '--dns', SITE, '-v', BUNDLE, ...labels]);
  assert.equal(client.ipv4, address);
  const [store, ...others] = (await callApi<api.Service[]>(host, '/v1/services')).filter(
    ({ name }) => name !== '',
  );
  assert.deepEqual([store?.name, others], ['store', []]);
  assert.equal(await curl('client', `http://${store?.addresses[0]}:8000/`), 'web');
  await assert.rejects(curl('client', '-f', `http://${web.ipv4}/private`), /403/);
  assert.equal(await curl('client', 'https://api.example/v1/a'), 'ok');
  assert.equal(shared.outside.server.take()?.headers['x-key'], 'hidden');
  await assert.rejects(curl('client', '-f', 'https://api.example/v2/a'), /403/);
  await host.weir('allow', 'client', 'api.example:443 GET /v2/.*');
  assert.equal(await curl('client', 'https://api.example/v2/a'), 'ok');
});

test('flows, history, suggestions and trace name the containers of nerdctl', async (host) => {
  await until('the flows have both names', async () =>
    /client.*web/.test(await host.weir('observe', '--last', '200')),
  );
  await until('the history has the edge', async () =>
    (await edgesOf(host, 'client')).some(({ server }) => server.name === 'web'),
  );
  assert.match(await host.weir('policy', 'suggest'), /client/);
  const ends = ['-s', 'container-name:client', '-d', 'container-name:web', '--dport', '81/tcp'];
  assert.match((await host.attemptWeir('policy', 'trace', ...ends)).stdout, /denied/i);
  await eventually(async () =>
    assert.deepEqual(
      Object.values((await statusOf(host)).components).filter(({ state }) => state !== 'ok'),
      [],
    ),
  );
});

test('nerdctl compose starts a service on two networks', async (host) => {
  await host.weir('network', 'create', 'back');
  await containerd!.install('back');
  const file = join(host.machine.folder, 'compose.yaml');
  const db = { image: IMAGE, command: SERVER, networks: [NETWORK, 'back'], labels: ['weir.ingress=none'] };
  const networks = { [NETWORK]: { external: true }, back: { external: true } };
  writeFileSync(
    file,
    JSON.stringify({
      services: { db: { ...db, cgroup_parent: `/${basename(host.machine.folder)}` } },
      networks,
    }),
  );
  const ofProject = async (): Promise<string[]> =>
    (await callApi<api.Endpoint[]>(host, '/v1/endpoints'))
      .filter(({ identity }) => identity.labels.includes('container:com.docker.compose.service=db'))
      .map(({ network }) => network);
  await nerdctl('compose', '-p', 'blog', '-f', file, 'up', '-d');
  assert.deepEqual((await ofProject()).toSorted(), ['back', 'shop']);
  await nerdctl('compose', '-p', 'blog', '-f', file, 'kill');
  await until('both endpoints are gone', async () => (await ofProject()).length === 0);
});

test('after a reboot and a new image, only a container that has run before starts', async (host) => {
  await create('late', ['-l', 'weir.egress=none']);
  await containerd!.importImage(IMAGE, {});
  await host.reboot();
  await shared.restart();
  await until(
    'the former endpoints are gone',
    async () => (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).length === 0,
  );
  await containerd!.start(NETWORK);
  await assert.rejects(nerdctl('start', 'late'), /removed or replaced.*LABELS_UNKNOWN/);
  await nerdctl('start', 'web');
  assert.equal(await host.run([...CURL, 'http://127.0.0.1:18080/']), 'web');
  await nerdctl('rm', '-f', 'web');
});

test('cnitool adds, checks and deletes an interface', async (host) => {
  const input = JSON.stringify({ cniVersion: '1.1.0', name: NETWORK, plugins: [{ type: 'weir' }] });
  writeFileSync(join(host.machine.folder, 'shop.conflist'), input);
  const env = { NETCONFPATH: host.machine.folder, CNI_PATH: '/opt/cni/bin', CNI_ARGS: 'role=tool' };
  const cnitool = (command: string): Promise<string> =>
    run(containerd!.enter('cnitool', command, NETWORK, '/run/netns/tool'), { env });
  await host.run(['ip', 'netns', 'add', 'tool']);
  for (const command of ['status', 'add', 'check']) await cnitool(command);
  assert.match(await host.weir('identity', 'list'), /role=tool/);
  for (const command of ['del', 'add', 'gc']) await cnitool(command);
  await assert.rejects(cnitool('check'), /ENDPOINT_UNKNOWN/);
});
