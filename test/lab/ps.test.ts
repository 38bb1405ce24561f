/** Holds `weir ps` against real containers of two hosts. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { IMAGE, reaches, start } from './containers.ts';
import { isDenied } from './denials.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';
import { scene, sharedCluster } from './scene.ts';

const DB = {
  network: 'shop',
  labels: ['weir.ingress=role=web:80, 192.0.2.0/24:80', 'weir.egress=0.0.0.0/0'],
  flags: ['-p', '8080:80'],
};
let other: LabHost;
let db: string;

const { test } = scene('cluster', async (host) => {
  const { hosts } = sharedCluster();
  other = hosts[1]!;
  await createOnAll(hosts, 'shop');
  await start(host, 'web', { network: 'shop', labels: ['role=web', 'weir.egress=db'] });
  db = await start(other, 'db', DB);
  await host.docker('network', 'create', 'plain');
  for (const flags of [
    '--name old --network plain -p 8081:80 --cap-add NET_ADMIN',
    '--name guest --network container:web',
  ])
    await host.docker('run', '-d', ...flags.split(' '), IMAGE, 'sleep', '600');
  await until('web reaches db', () => reaches(host, 'web', db));
});

async function listed(host: LabHost, name: string): Promise<api.ListedContainer> {
  const { containers } = await callApi<api.ContainerList>(host, '/v1/containers');
  return containers.find((each) => each.name === name) ?? assert.fail(`${name} is not listed`);
}

test('ps lists the containers of all hosts and drivers, with their ports and denials', async (host) => {
  assert.ok(await isDenied(host, 'web', db, 81));
  await eventually(async () => assert.ok((await listed(host, 'web')).egress.denials > 0));
  const text = await host.weir('ps');
  assert.match(text, /^guest +shared +shared +- +network of web$/m);
  assert.match(text, /^old +open +open +- +all: 8081 +not on weir: plain; cap-add NET_ADMIN$/m);
  assert.match(text, /^web +open +restricted +0\/[1-9]/m);
  assert.match(text, /^db +restricted +open +[1-9]\d*\/0 +192.0.2.0\/24,containers: 8080 +rules allow all$/m);
});

test('a container is not restricted while it is also on a bridge', async (host) => {
  await host.docker('network', 'connect', 'plain', 'web');
  const { egress, bypasses } = await listed(other, 'web');
  assert.deepEqual([egress.state, bypasses], ['open', [{ kind: 'other-network', message: 'also on plain' }]]);
  await host.docker('network', 'disconnect', 'plain', 'web');
  await eventually(async () => assert.equal((await listed(host, 'web')).egress.state, 'restricted'));
});
