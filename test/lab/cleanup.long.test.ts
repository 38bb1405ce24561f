/** `weir cleanup` and Docker's networks. package.test.ts compares a whole host before and after. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { serves, Stack } from './adopt-lab.ts';
import { importLabImage, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const { test } = lab({ name: 'cleanup' }, importLabImage);

async function prepare(host: LabHost): Promise<void> {
  await host.agent();
  for (const name of ['one', 'two']) await host.docker('network', 'create', ...DRIVERS, name);
  await host.docker('run', '--rm', '--network', 'one', 'lab', 'true');
}

function networks(host: LabHost): Promise<string> {
  return host.docker('network', 'ls', '--format', '{{.Name}}');
}

test('containers keep running and keep their other networks, and a second run changes nothing', async (host) => {
  await prepare(host);
  await host.docker('network', 'create', 'plain');
  await start(host, 'both', { network: 'plain' });
  await host.docker('network', 'connect', 'one', 'both');
  await host.docker('create', '--name', 'idle', '--network', 'plain', 'lab', 'true');
  await host.docker('network', 'connect', 'two', 'idle');
  assert.match((await host.attemptWeir('cleanup')).stderr, /an agent listens/);
  await host.killAgent();
  assert.match(
    await host.weir('cleanup'),
    /container both disconnected from one\nDocker network one removed/,
  );
  assert.equal(await networks(host), 'bridge\nhost\nnone\nplain');
  assert.deepEqual(Object.keys((await host.inspect('both')).NetworkSettings.Networks), ['plain']);
  await host.docker('start', '--attach', 'idle');
  await host.docker('rm', '-f', 'both', 'idle');
  assert.equal(await host.weir('cleanup'), 'nothing to remove');
});

test('networks that a stopped dockerd keeps are named, and a later run removes them', async (host) => {
  await prepare(host);
  await host.stopDockerd();
  await host.killAgent();
  assert.match(await host.weir('cleanup'), /Docker does not run.*docker network rm (one two|two one)$/m);
  const started = host.startDockerd();
  await until('dockerd has its socket', async () => existsSync(host.dockerSocket));
  assert.match(await host.weir('cleanup'), /Docker network two removed/);
  await started;
  assert.doesNotMatch(await networks(host), /one\ntwo/);
  await prepare(host);
});

test('the state stays if Docker fails, and the other steps continue', async (host) => {
  await host.killAgent();
  const socket = `${host.machine.folder}/failing.sock`;
  const serve = `require('http').createServer((_, answer) => answer.writeHead(500).end('full')).listen('${socket}')`;
  host.machine.background([process.execPath, '-e', serve]);
  await until('it listens', async () => existsSync(socket));
  const { code, stdout, stderr } = await host.attemptWeir('cleanup', '--docker-socket', socket);
  assert.equal(code, 1);
  assert.match(stderr, /^weir cleanup: remove Docker.*full \[weir help DOCKER_NETWORKS_LEFT]\n$/);
  assert.match(stdout, /device weir0 removed/);
  assert.match(await host.weir('cleanup'), /Docker network one removed[^]*store\.json removed/);
});

test('an adopted stack keeps its network until it has moved back, unless the removal is forced', async (host) => {
  const stack = new Stack(host, 'shop', {
    'compose.yaml': `services:\n  web:\n    ${serves('web')}\n    ports: ['8080:80']\n`,
  });
  const page = (): Promise<string> => host.run(['curl', '-sm', '10', '127.0.0.1:8080']);
  const adopt = async (...flags: string[]): Promise<void> => {
    await host.agent();
    await stack.weir('adopt', '--yes', ...flags);
    await host.killAgent();
  };
  await stack.compose('up', '-d');
  await adopt();
  const { code, stdout } = await host.attemptWeir('cleanup');
  assert.deepEqual([code, stdout, await page()], [1, '', 'web']);
  await adopt('--undo', '--all');
  await host.weir('cleanup');
  assert.equal(await page(), 'web');
  await adopt();
  assert.match(
    await host.run(['env', 'WEIR_FORCE_REMOVAL=1', WEIR, 'cleanup']),
    /network shop_default removed/,
  );
});
