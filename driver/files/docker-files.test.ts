import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { describeError, HostError, monotonicClock } from '../../base/core/index.ts';
import { ownLabels } from '../labels/own-labels.test-support.ts';
import { FakeDockerFolder, idOf } from './docker.test-support.ts';
import { DockerFiles } from './docker-files.ts';
import type { DockerFolderSource } from './docker-folder.ts';
import { DockerImageFiles } from './image-files.ts';

const SANDBOX = '4abca04ebaa7';

function filesIn(folder: DockerFolderSource, mode: 'count' | 'ignore' = 'count'): DockerFiles {
  const files = new DockerImageFiles({ folder, containerdFolder: () => `${folder()?.path}/service` });
  return new DockerFiles({ folder, labels: ownLabels({ files, mode }) });
}

/** Creates Docker's folder with a container `web` on the networks `app` and `none`. */
function docker(): FakeDockerFolder {
  const folder = new FakeDockerFolder();
  const networks = { app: { NetworkID: 'n-app' }, none: null };
  folder.container('web', { image: 'sha256:2f', labels: { role: 'server', maker: 'x' }, networks });
  folder.namespace('other', 'f'.repeat(12));
  folder.namespace('web', SANDBOX);
  folder.write('image/overlay2/imagedb/content/sha256/2f', { config: { Labels: { maker: 'x' } } });
  return folder;
}

test('finds a container with its labels by its network namespace', async () => {
  const folder = docker();
  const files = filesIn(() => folder);
  assert.deepEqual(await files.containerIn(`/run/docker/netns/${SANDBOX}`), {
    id: idOf('web'),
    name: 'web',
    labels: { role: 'server', maker: 'x' },
    networks: ['app'],
  });
});

test('ignores labels of the image if configured', async () => {
  const folder = docker();
  const files = filesIn(() => folder, 'ignore');
  assert.deepEqual((await files.containerIn(SANDBOX))?.labels, { role: 'server' });
  rmSync(join(folder.path, 'image'), { recursive: true });
  assert.deepEqual((await files.containerIn(SANDBOX))?.labels, { role: 'server' }, 'it is decided once');
});

test('leaves a container to the API if it names a service and no file has its image', async () => {
  const folder = docker();
  folder.container('web', { image: 'sha256:3f', labels: { 'com.docker.compose.service': 'api' } });
  assert.equal(await filesIn(() => folder).containerIn(SANDBOX), undefined);
});

for (const [which, root] of [
  ['that dockerd has started', 'containerd/daemon'],
  ['that is a service', 'service'],
])
  test(`reads the labels of an image from a containerd ${which}`, async () => {
    const folder = docker();
    const labels = { 'weir.service': 'web:80', 'weir.publish': '22:80' };
    folder.container('web', { image: 'sha256:3f', manifest: 'sha256:4f', labels });
    const blobs = `${root}/io.containerd.content.v1.content/blobs/sha256`;
    folder.write(`${blobs}/4f`, { config: { digest: 'sha256:5f' } });
    folder.write(`${blobs}/5f`, { config: { Labels: { 'weir.publish': '22:80' } } });
    assert.deepEqual((await filesIn(() => folder).containerIn(SANDBOX))?.labels, {
      'weir.service': 'web:80',
    });
  });

test('warns about labels for weir that are ignored because the image has them too', async () => {
  const folder = docker();
  const labels = { 'weir.service': 'web:80', 'weir.publish': '8080:80', maker: 'x' };
  folder.container('web', { image: 'sha256:2f', labels });
  folder.write('image/overlay2/imagedb/content/sha256/2f', {
    config: { Labels: { maker: 'x', 'weir.service': 'web:80' } },
  });
  const found = await filesIn(() => folder).containerIn(SANDBOX);
  assert.deepEqual(found?.ignoredLabels, ['weir.service']);
});

test('finds containers with rules in their labels that another network bypasses', () => {
  const folder = docker();
  const labels = { 'weir.egress': 'none' };
  const [ours, other] = [{ NetworkID: 'n-app' }, { NetworkID: 'n-other' }];
  folder.container('web', { isRunning: true, labels, networks: { app: ours } });
  folder.container('both', { isRunning: true, labels, networks: { app: ours, bridge: other } });
  folder.container('stopped', { isRunning: false, labels, networks: { bridge: other } });
  folder.container('plain', { isRunning: true, labels: {}, networks: { bridge: other } });
  const files = filesIn(() => folder);
  assert.deepEqual(
    files.unprotected((id) => id === 'n-app'),
    ['both'],
  );
  rmSync(join(folder.path, 'containers'), { recursive: true });
  assert.deepEqual(
    files.unprotected(() => false),
    [],
  );
});

test('returns undefined for an unknown namespace, without dockerd, or for a removed container', async () => {
  const folder = docker();
  const files = filesIn(() => folder);
  assert.equal(await files.containerIn('000000000000'), undefined);
  assert.equal(await files.containerIn('1-abc'), undefined);
  assert.equal(await filesIn(() => undefined).containerIn(SANDBOX), undefined);
  rmSync(join(folder.path, 'containers'), { recursive: true });
  assert.equal(await files.containerIn(SANDBOX), undefined);
});

test('a container whose process has ended is not usable, although Docker has not stored its end', () => {
  const folder = docker();
  const files = filesIn(() => folder);
  const read = (): boolean[] => [files.runsWithoutHealthCheck(idOf('web')), files.hasEnded(idOf('web'))];
  assert.deepEqual(read(), [false, false], 'it was not started');
  folder.container('web', { isRunning: true, pid: process.pid });
  assert.deepEqual(read(), [true, false]);
  folder.container('web', { isRunning: true, pid: 2 ** 22 + 1 }); // above the largest possible process ID
  assert.deepEqual(read(), [false, true]);
});

test("reports why Docker's files cannot be used", () => {
  const folder = docker();
  const files = filesIn(() => folder);
  const refusal = (message: RegExp): void =>
    assert.throws(
      () => files.verify(),
      (error) => error instanceof HostError && message.test(describeError(error)),
    );
  files.verify();
  const file = `containers/${idOf('web')}/config.v2.json`;
  folder.write(file, { id: 'another format' });
  refusal(/^containers may get another address .*: unknown format of .*config/);
  folder.container('web', { isRunning: true });
  files.verify();
  folder.write('network/files/local-kv.db', '');
  refusal(/no network namespace in the network database/);
  rmSync(join(folder.path, 'containers'), { recursive: true });
  refusal(/ENOENT.*containers/);
  assert.throws(() => filesIn(() => undefined).verify(), {
    code: 'DOCKER_FILES_UNREADABLE',
    hint: /CAP_SYS_PTRACE/,
  });
});

test('finds containers whose DNS queries Docker forwards from the host', () => {
  const folder = docker();
  let isRunning = true;
  const files = filesIn(() => (isRunning ? folder : undefined));
  const serversOf = (name: string, sandbox: string): readonly string[] | undefined =>
    files.dnsServers.hostServersOf(`/run/docker/netns/${sandbox}`, idOf(name));
  assert.equal(serversOf('web', SANDBOX), undefined, 'the container starts');
  const servers = { host: ['192.0.2.53', true], inside: ['192.0.2.54', false], local: ['127.0.0.1', false] };
  for (const [at, [name, [IPStr, HostLoopback]]] of Object.entries(servers).entries())
    folder.namespace(name, `${at}`.repeat(12), {
      ExtDNS2: [
        { IPStr, HostLoopback },
        { IPStr: '192.0.2.55', HostLoopback },
      ],
    });
  assert.equal(serversOf('web', SANDBOX), undefined);
  assert.deepEqual(serversOf('host', '0'.repeat(12)), ['192.0.2.53', '192.0.2.55']);
  assert.deepEqual(serversOf('inside', '1'.repeat(12)), []);
  assert.deepEqual(serversOf('local', '2'.repeat(12)), ['127.0.0.1', '192.0.2.55']);
  folder.namespace('mixed', '3'.repeat(12), {
    ExtDNS2: [
      { IPStr: '192.0.2.54', HostLoopback: false },
      { IPStr: '127.0.0.1', HostLoopback: true },
    ],
  });
  assert.deepEqual(serversOf('mixed', '3'.repeat(12)), ['192.0.2.54', '127.0.0.1'], 'only the second one');
  const inside = (sandbox: string, server: string): boolean =>
    files.dnsServers.isQueriedInside(sandbox.repeat(12), server);
  assert.deepEqual(
    [inside('3', '192.0.2.54'), inside('3', '127.0.0.1'), inside('0', '192.0.2.53')],
    [true, false, false],
  );
  folder.write(`containers/${idOf('local')}/hostconfig.json`, { Dns: ['127.0.0.1'] });
  assert.deepEqual(serversOf('local', '2'.repeat(12)), [], 'its own server');
  isRunning = false;
  assert.deepEqual(serversOf('host', '0'.repeat(12)), ['192.0.2.53', '192.0.2.55'], 'dockerd restarts');
  assert.deepEqual(serversOf('inside', '1'.repeat(12)), [], 'dockerd restarts');
});

test('a container keeps the DNS servers from its start', () => {
  const folder = docker();
  const files = filesIn(() => folder);
  const defaults = files.dnsServers.of(idOf('web'));
  const servers = ['192.0.2.53', '2001:db8::53'];
  const ExtDNS2 = servers.map((IPStr) => ({ IPStr, HostLoopback: false }));
  folder.namespace('web', '0'.repeat(12), { ExtDNS2 });
  // the database keeps parts of former records
  const database = join(folder.path, 'network/files/local-kv.db');
  appendFileSync(database, readFileSync(database, 'latin1').replace(/,"HostLoopback".*/s, '\0]'));
  assert.deepEqual(files.dnsServers.of(idOf('web')), [...servers, ...defaults]);
  assert.deepEqual(files.dnsServers.of(idOf('other')), defaults);
});

test('knows the DNS names that Docker resolves for a container', () => {
  const folder = docker();
  const app = { NetworkID: 'n-app', Aliases: ['Mock.example'], IPAddress: '10.1.2.3' };
  folder.container('web', { networks: { app }, isRunning: true });
  folder.container('db', { networks: { app: { NetworkID: 'n-app' } } });
  folder.container('far', { isRunning: true, networks: { other: { NetworkID: 'n-other' } } });
  const files = filesIn(() => folder);
  for (const name of ['web', 'web.app', 'mock.example', '3.2.1.10.in-addr.arpa'])
    assert.equal(files.resolves(idOf('db'), name), true, name);
  for (const name of ['far', 'api.example', '4.2.1.10.in-addr.arpa'])
    assert.equal(files.resolves(idOf('db'), name), false, name);
  assert.equal(files.resolves(idOf('far'), 'web'), false, 'on another network');
  folder.container('starting', { networks: { app: { NetworkID: '' } } });
  assert.equal(files.resolves(idOf('starting'), 'web'), true, 'before Docker has stored its network');
  folder.container('short', { networks: { 'n-ap': { NetworkID: '' } } });
  assert.equal(files.resolves(idOf('short'), 'web'), true, 'with the start of its ID');
  folder.container('task', { networks: { wide: { NetworkID: 'x7'.padEnd(25, 'k') } } });
  const known = ['db', 'task', 'unknown'].map((name) => files.knowsAllNames(idOf(name)));
  assert.deepEqual(known, [true, false, false]);
});

test('Docker resolves no name of a container that is stopped or only created, unless it has an endpoint', () => {
  const folder = docker();
  const Links = ['old:linked', 'web:www'];
  folder.container('web', { networks: { app: { NetworkID: 'n-app', Links } }, isRunning: true });
  folder.container('old', { networks: { app: { NetworkID: 'n-app', Aliases: ['pay.example'] } } });
  folder.container('new', { networks: { app: { NetworkID: '' } } });
  const files = filesIn(() => folder);
  const namesWith = (...attached: string[]): string[] => {
    const { networks, links } = files.siblingsOf(
      idOf('web'),
      new Map(attached.map((name) => [idOf(name), []])),
    );
    return [...networks.get('n-app')!, ...links].filter((name) => !name.endsWith('.app'));
  };
  assert.deepEqual(namesWith('web'), ['web', 'www']);
  assert.deepEqual(namesWith('new'), ['web', 'new', 'www']);
  assert.deepEqual(namesWith('old'), ['web', 'old', 'pay.example', 'linked', 'www']);
  const known = ['www', 'old', 'pay.example', 'linked'].map((name) => files.resolves(idOf('web'), name));
  assert.deepEqual(known, [true, false, false, false]);
});

test('an endpoint gives a container the names of its network, and other names wait until the cache expires', (context) => {
  const folder = docker();
  const [front, back] = [{ NetworkID: 'n-front' }, { NetworkID: 'n-back' }];
  folder.container('web', { networks: { front }, isRunning: true });
  folder.container('db', { networks: { back }, isRunning: true });
  context.mock.method(monotonicClock, 'now', () => 0);
  const files = filesIn(() => folder);
  const namesWith = (...networks: string[]): string =>
    [...files.siblingsOf(idOf('web'), new Map([[idOf('web'), networks]])).networks.values()]
      .flatMap((names) => [...names])
      .join(' ');
  assert.equal(namesWith('n-front'), 'web web.front');
  assert.equal(namesWith('n-front', 'n-back'), 'web web.front db db.back');
  folder.container('new', { networks: { front }, isRunning: true });
  assert.equal(namesWith(), 'web web.front');
  files.expireNames();
  assert.match(namesWith(), /new\.front/);
});

test('the private names of a container are those of --link and --add-host', () => {
  const folder = docker();
  folder.container('client', { networks: { app: { Links: ['web:git.example'] } } });
  folder.write(`containers/${idOf('client')}/hostconfig.json`, {
    Links: ['/db:/client/db.example'],
    ExtraHosts: ['six.example:fd00::5', 'ads.example:0.0.0.0', 'own.example:127.0.0.1'],
  });
  const files = filesIn(() => folder);
  assert.deepEqual(files.privateNamesOf(idOf('client')), {
    links: [
      { target: 'db', alias: 'db.example' },
      { target: 'web', alias: 'git.example' },
    ],
    hosts: [{ name: 'six.example', address: 'fd00::5' }],
  });
  assert.equal(files.privateNamesOf(idOf('none')), undefined);
  const hosts = '172.17.0.9\twww.example abc other\n172.17.0.2\tdb.example a2858eb877eb renamed\n';
  writeFileSync(join(folder.path, 'containers', idOf('client'), 'hosts'), hosts);
  assert.deepEqual(
    files.privateNamesOf(idOf('client'))?.links.map(({ target }) => target),
    ['a2858eb877eb', 'db', 'web'],
  );
});
