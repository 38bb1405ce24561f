/** Tests the larger MTU between containers of one host. */
import assert from 'node:assert/strict';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';
import { create, withNetworks } from './network-tests.ts';
import { scene } from './scene.ts';

const test = withNetworks(scene('one host'));

async function routesOf(host: LabHost, container: string): Promise<string> {
  const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', container);
  return host.run(['nsenter', '-t', pid.trim(), '-n', 'ip', 'route']);
}

test('the route to other containers has a larger MTU than the default route', ['app'], async (host) => {
  await create(host, 'app');
  await start(host, 'client', { network: 'app' });
  await until('the route has the MTU', async () =>
    /^10\.\S+ dev eth0 .*mtu 16436/m.test(await routesOf(host, 'client')),
  );
  assert.match(await routesOf(host, 'client'), /^default via \S+ dev eth0 *$/m);
});

test.long('packets of every size arrive between containers and host', ['app'], async (host) => {
  await create(host, 'app');
  const server = await start(host, 'server', { network: 'app' });
  await start(host, 'client', { network: 'app' });
  const gateway = (await routesOf(host, 'client')).match(/default via (\S+)/)?.[1] ?? '';
  for (const size of ['100', '1400', '5000', '20000']) {
    const ping = (address: string): string[] => ['ping', '-c', '1', '-W', '2', '-s', size, address];
    await host.docker('exec', 'client', ...ping(server));
    await host.docker('exec', 'client', ...ping(gateway));
    await host.run(['busybox', ...ping(server)]);
  }
});
