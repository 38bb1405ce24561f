/** Tests services of containers: labels, health, scaling, and restarts of the agent and of dockerd. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { IMAGE, remove, start } from './containers.ts';
import { PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { CHECKOUT } from './host.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';
import { scene } from './scene.ts';

const services = scene('one host', async (host) => {
  await create(host, 'app');
});

const WEB = ['weir.service=web:80', 'weir.publish=8080:80'];

async function webOn(host: LabHost, network: string): Promise<api.Service | undefined> {
  return (await callApi<api.Service[]>(host, `/v1/services?name=web&network=${network}`))[0];
}

/** Waits until the backends of the service `web` are in these states, such as "web1 healthy". */
async function expectBackends(host: LabHost, network: string, expected: string[]): Promise<void> {
  let found: string[] = [];
  await until(`web has the backends ${expected.join(', ')}`, async () => {
    const { backends = [] } = (await webOn(host, network)) ?? {};
    found = backends.map(({ container, state }) => `${container} ${state}`);
    return found.sort().join() === expected.join();
  }).catch((error: unknown) => {
    throw new Error(`found ${found.join(', ') || 'none'}`, { cause: error });
  });
}

services.test('follows containers that start, pause, become unhealthy and stop', async (host) => {
  await start(host, 'web1', { network: 'app', labels: WEB });
  const check = ['--health-cmd', 'test -e /healthy', '--health-interval', '0.5s', '--health-retries', '1'];
  await start(host, 'web2', { network: 'app', labels: WEB, flags: check });
  await expectBackends(host, 'app', ['web1 healthy', 'web2 unhealthy']);
  await host.runIn('web2', 'touch', '/healthy');
  await expectBackends(host, 'app', ['web1 healthy', 'web2 healthy']);
  await host.docker('pause', 'web1');
  await expectBackends(host, 'app', ['web1 paused', 'web2 healthy']);
  await host.docker('unpause', 'web1');
  await host.docker('kill', '-s', 'HUP', 'web2'); // reloads the configuration of the server
  await expectBackends(host, 'app', ['web1 healthy', 'web2 healthy']);
  const before = await webOn(host, 'app');
  await remove(host);
  await expectBackends(host, 'app', []);
  assert.deepEqual((await webOn(host, 'app'))?.addresses, before?.addresses);
});

services.test.long(
  'with affinity, all clients on the host stay with a backend until it stops',
  async (host) => {
    const names = ['web1', 'web2', 'web3'];
    for (const name of names) await start(host, name, { network: 'app', labels: WEB });
    await expectBackends(
      host,
      'app',
      names.map((name) => `${name} healthy`),
    );
    await host.weir('service', 'update', 'web', '--affinity', '10m');
    const answers = async (): Promise<string[]> => {
      const urls = Array.from({ length: 20 }, () => 'http://127.0.0.1:8080');
      return [...new Set((await host.run(['curl', '-s', ...urls])).split('\n'))];
    };
    const [first = '', ...others] = await answers();
    assert.deepEqual(others, []);
    const unused = names.find((name) => name !== first)!;
    await remove(host, unused);
    assert.deepEqual(await answers(), [first], `${unused} was removed`);
    await remove(host, first);
    assert.deepEqual(
      await answers(),
      names.filter((name) => name !== first && name !== unused),
    );
    await remove(host);
    await host.weir('service', 'delete', 'web');
  },
);

services.test.long(
  'a mistake in a label or a taken host port fails docker run with one line',
  async (host) => {
    const attempt = async (...labels: string[]): Promise<string> => {
      const flags = labels.flatMap((label) => ['--label', label]);
      const { code, stderr } = await host.attemptDocker(
        'run',
        '--rm',
        '--network',
        'app',
        ...flags,
        IMAGE,
        'true',
      );
      assert.notEqual(code, 0);
      return stderr;
    };
    assert.match(
      await attempt('weir.service=web'),
      /"web" is not a service \(write NAME:PORT, as in web:80\)/,
    );
    await start(host, 'web1', { network: 'app', labels: WEB });
    const taken = /port 8080\/tcp is published for service web on network app already \[PORT_IN_USE\]/;
    assert.match(await attempt('weir.service=shop:80', 'weir.publish=8080:80'), taken);
    assert.deepEqual(await callApi(host, '/v1/services?name=shop'), []);
    await remove(host);
  },
);

services.test.long('a killed agent continues with the last states and addresses', async (host) => {
  await start(host, 'web1', { network: 'app', labels: WEB });
  await start(host, 'web2', { network: 'app', labels: WEB });
  await host.docker('pause', 'web2');
  await expectBackends(host, 'app', ['web1 healthy', 'web2 paused']);
  const before = await webOn(host, 'app');
  await host.killAgent();
  await host.agent();
  const { id: _id, ...after } = (await webOn(host, 'app'))!;
  assert.deepEqual({ ...after, id: before?.id }, before);
  await remove(host);
});

services.test.long(
  'Compose scales the example behind one port, and removes its service with the network',
  async (host, context) => {
    if (PLUGIN_FOLDER !== '') return context.skip('the example names the driver weir, not the plugin');
    await host.run([join(CHECKOUT, 'scripts/demo-image')]);
    const file = ['-p', 'site', '-f', join(CHECKOUT, 'examples/services/compose.yaml')];
    await host.compose(...file, 'up', '-d', '--scale', 'front=3');
    await expectBackends(host, 'site_site', [
      'site_front_1 healthy',
      'site_front_2 healthy',
      'site_front_3 healthy',
    ]);
    await host.compose(...file, 'up', '-d', '--scale', 'front=1');
    await expectBackends(host, 'site_site', ['site_front_1 healthy']);
    await host.compose(...file, 'down', '-t', '1');
    await until('the service is removed', async () => (await webOn(host, 'site_site')) === undefined);
  },
);
