/** Tests /run/weir/docker.sock with Docker's client, Compose and Testcontainers. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLong } from '../support/long.ts';
import { IMAGE, start } from './containers.ts';
import { DRIVER, DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { CHECKOUT } from './host.ts';
import { DOCKERD } from './namespace.ts';
import { until } from './run.ts';
import type { RunOptions } from './run.ts';
import { scene } from './scene.ts';

const SOCKET = '/run/weir/docker.sock';
const env = { DOCKER_HOST: `unix://${SOCKET}` };
/** Debian's client of dockerd 20.10 has BuildKit built in; later clients need the plugin buildx. */
const CLIENT = '/usr/bin/docker';

/** Ports of every kind. The numbers on the host start with `prefix`. */
function portFlags(prefix: number): string[] {
  const published = [`${prefix}0:80`, `${prefix}1:80`, `127.0.0.1:${prefix}2:53/udp`];
  return [
    ...published.flatMap((port) => ['-p', port]),
    '--expose',
    '90',
    '--ulimit',
    'locks=9007199254740993', // JavaScript would round this number.
  ];
}

const socket = scene('one host', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  await start(host, 'plain', { network: 'bridge', flags: portFlags(700) });
  await start(host, 'web', { network: 'shop', flags: portFlags(800) });
});

function docker(host: LabHost, command: string[], options: RunOptions = {}): Promise<string> {
  return host.run([CLIENT, ...command], { ...options, env: { ...env, ...options.env } });
}

function accessOf(host: LabHost, path: string): Promise<string> {
  return host.run(['stat', '-c', '%u %g %a', path]);
}

socket.test('docker ps, port and inspect show the same ports as on the bridge', async (host) => {
  const views = [
    (name: string) => ['ps', '-f', `name=${name}`, '--format', '{{.Ports}}'],
    (name: string) => ['port', name],
    (name: string) => ['inspect', '-f', '{{json .NetworkSettings.Ports}}', name],
  ];
  // Docker's order of ports is not fixed
  const words = (text: string): string[] =>
    text
      .split(/[\n,[\]]/)
      .map((word) => word.trim())
      .sort();
  for (const view of views) {
    const [weir, bridge] = [await docker(host, view('web')), await host.run([CLIENT, ...view('plain')])];
    assert.match(weir, /8002/);
    assert.deepEqual(words(weir), words(bridge.replaceAll(/700(\d)/g, '800$1')));
  }
  const limits = await docker(host, ['inspect', '-f', '{{json .HostConfig.Ulimits}}', 'web']);
  assert.match(limits, /"Hard":9007199254740993\b/);
});

socket.test('the filters publish and expose find containers of weir and of the bridge', async (host) => {
  const names = async (...flags: string[]): Promise<string> =>
    (await docker(host, ['ps', '--format', '{{.Names}}', ...flags])).replaceAll('\n', ' ');
  assert.equal(await names('-f', 'publish=8001'), 'web');
  assert.equal(await names('-f', 'publish=7000-8002/udp'), 'web plain');
  assert.equal(await names('-f', 'expose=90', '-f', 'name=web'), 'web');
  assert.equal(await names('-f', 'publish=7000', '-n', '1'), 'plain');
  assert.equal(await names('-f', 'publish=80'), '');
  await assert.rejects(names('-f', 'publish=80:80'), /should not contain ':'/);
});

socket.test('docker run -i and exec -i get output after their input has ended', async (host) => {
  const input = randomBytes(4 << 20).toString('hex');
  const sum = `${createHash('md5').update(input).digest('hex')}  -`;
  assert.equal(
    await docker(host, ['run', '--rm', '-i', '--network', 'shop', IMAGE, 'md5sum'], { input }),
    sum,
  );
  assert.ok((await docker(host, ['exec', '-i', 'web', 'cat'], { input })) === input);
  await assert.rejects(docker(host, ['exec', 'web', 'sh', '-c', 'exit 7']), /exit code 7/);
});

socket.test.long('compose port prints a random port that leads to the container', async (host) => {
  const file = join(host.machine.folder, 'compose.yaml');
  const command = ['sh', '-c', 'echo site >/www/index.html; exec httpd -f -p 80 -h /www'];
  const services = { site: { image: IMAGE, command, ports: ['80'] } };
  const networks = { default: { driver: DRIVER, ipam: { driver: DRIVER } } };
  writeFileSync(file, JSON.stringify({ services, networks }));
  const program = DOCKERD === '' ? 'docker-compose' : '/usr/libexec/docker/cli-plugins/docker-compose';
  const compose = (...words: string[]): Promise<string> => host.run([program, '-f', file, ...words], { env });
  await compose('up', '-d');
  const address = await compose('port', 'site', '80');
  assert.match(address, /^0\.0\.0\.0:\d+$/);
  const url = address.replace('0.0.0.0', 'http://127.0.0.1');
  await until('the site answers', async () => (await host.attempt(['curl', '-s', url])).stdout === 'site\n');
  await compose('down', '-t', '0');
});

socket.test.long('Testcontainers finds a random and a fixed port', async (host) => {
  const program = join(CHECKOUT, 'test/lab/testcontainers.js');
  const settings = { ...env, HOME: host.machine.folder, TESTCONTAINERS_RYUK_DISABLED: 'true' };
  const result = await host.run([process.execPath, program, IMAGE, 'shop'], { env: settings });
  assert.deepEqual(JSON.parse(result), {
    random: 'copied',
    fixed: 'copied',
    port: 8181,
    stdout: 'executed\n',
  });
});

socket.test('members of the group of Docker’s socket can use it, but not weir.sock', async (host) => {
  await host.run(['chown', ':4242', '/run/docker.sock']);
  await until('the group is copied', async () => (await accessOf(host, SOCKET)) === '0 4242 660');
  const connects = async (group: string, path: string): Promise<boolean> => {
    const user = ['setpriv', '--reuid', '4000', '--regid', '4000', '--groups', group];
    return (
      (await host.attempt([...user, 'curl', '-s', '--unix-socket', path, 'http://docker/_ping'])).code === 0
    );
  };
  assert.equal(await connects('4242', SOCKET), true);
  assert.equal(await connects('4243', SOCKET), false);
  assert.equal(await connects('4242', '/run/weir/weir.sock'), false);
});

if (isLong) {
  socket.test('docker build sends its context, also with BuildKit if the client has it', async (host) => {
    const folder = join(host.machine.folder, 'context');
    mkdirSync(folder);
    writeFileSync(join(folder, 'Dockerfile'), `FROM ${IMAGE}\nCOPY data /data\n`);
    for (const DOCKER_BUILDKIT of (await host.dockerdMajor()) < 23 ? ['0', '1'] : ['0']) {
      const data = randomBytes(8 << 20);
      writeFileSync(join(folder, 'data'), data);
      await docker(host, ['build', '-t', 'built', folder], { env: { DOCKER_BUILDKIT } });
      const sum = await docker(host, ['run', '--rm', '--network', 'none', 'built', 'md5sum', '/data']);
      assert.equal(sum, `${createHash('md5').update(data).digest('hex')}  /data`);
    }
  });

  socket.test('a container that mounts /run/weir sees ports after a restart of the agent', async (host) => {
    await start(host, 'proxy', { network: 'shop', flags: ['-v', '/run/weir:/run/weir:ro'] });
    await host.killAgent();
    await host.agent();
    const list = await host.runIn(
      'proxy',
      'curl',
      '-s',
      '--unix-socket',
      SOCKET,
      'http://docker/containers/json',
    );
    assert.match(list, /"PrivatePort":80,"PublicPort":8000/);
  });
}

if (isLong && PLUGIN_FOLDER === '') {
  socket.test('the socket is for root only until dockerd starts', async (host) => {
    await host.stopDockerd();
    await host.killAgent();
    await host.agent();
    assert.equal(await accessOf(host, SOCKET), '0 0 600');
    await assert.rejects(docker(host, ['ps']), /weir got no answer from Docker/);
    await host.startDockerd(['--group', '4244']);
    await until('the group is copied', async () => (await accessOf(host, SOCKET)) === '0 4244 660');
    assert.match(await docker(host, ['ps', '-a']), /web/);
  });

  socket.test('weir cleanup removes the socket, and --docker-api-proxy off creates none', async (host) => {
    await host.killAgent();
    await host.weir('cleanup');
    assert.equal((await host.attempt(['test', '-e', '/run/weir'])).code, 1);
    await host.agent(['--docker-api-proxy', 'off']);
    assert.equal((await host.attempt(['test', '-e', SOCKET])).code, 1);
  });
}
