/** A host whose dockerd starts after a power cut, and gives up on removing the old endpoints before the agent runs. */
import assert from 'node:assert/strict';
import { eventually } from '../../base/core/wait.test-support.ts';
import { statusOf } from './api.ts';
import { importLabImage, start } from './containers.ts';
import { lab } from './lab-test.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const { test } = lab({ name: 'powercut' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await create(host, 'shop');
});

test('a container keeps its published port if the agent starts long after dockerd', async (host) => {
  await start(host, 'web', { network: 'shop', flags: ['-p', '8080:80', '--restart', 'always'] });
  await host.reboot();
  const waits = (): number => host.dockerdLog(10_000).split('retrying in 1s').length;
  const before = waits();
  const dockerd = host.startDockerd();
  await until('dockerd has given up on a call', async () => waits() > before + 1, 60_000);
  await host.agent();
  await dockerd;
  await eventually(async () => {
    const endpoints = await host.weirJson<{ ipv4: string }[]>('endpoint', 'list');
    const address = await host.docker('inspect', '-f', '{{.NetworkSettings.Networks.shop.IPAddress}}', 'web');
    assert.deepEqual(
      endpoints.map(({ ipv4 }) => ipv4),
      [address],
    );
  });
  const get = ['curl', '-s', '--noproxy', '*', '-m', '2', '127.0.0.1:8080'];
  await eventually(async () => assert.equal(await host.run(get), 'web'));
  assert.equal((await statusOf(host)).components['drift']?.state, 'ok');
});
