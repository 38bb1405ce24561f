/** Docker's containers that have rules in their labels, and use the network of another container. */
import assert from 'node:assert/strict';
import { eventually } from '../../base/core/wait.test-support.ts';
import { statusOf } from './api.ts';
import { IMAGE, importLabImage, reachable, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { create } from './network-tests.ts';

const SERVERS = ['api', 'db', 'cache'];
const urls = new Map<string, string>();
const { test } = lab({ name: 'guests' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await create(host, 'shop');
  for (const name of SERVERS) urls.set(name, `http://${await start(host, name, { network: 'shop' })}`);
  await start(host, 'owner', { network: 'shop', labels: ['weir.egress=api, db'] });
});

async function join(host: LabHost, name: string, owner: string, ...labels: string[]): Promise<void> {
  const flags = [
    '--name',
    name,
    '--network',
    `container:${owner}`,
    ...labels.flatMap((each) => ['-l', each]),
  ];
  await host.docker('run', '-d', '--stop-timeout', '0', ...flags, IMAGE, 'sleep', '600');
}

async function serversOf(host: LabHost, client: string): Promise<string[]> {
  const reached = await reachable(host, client, [...urls.values()]);
  return SERVERS.filter((name) => reached.has(urls.get(name) ?? ''));
}

function expectServers(host: LabHost, client: string, expected: string[]): Promise<void> {
  return eventually(async () => assert.deepEqual(await serversOf(host, client), expected));
}

async function warningOf(host: LabHost): Promise<string | undefined> {
  return (await statusOf(host)).components['guests']?.message;
}

test('a container with the rules of the one whose network it uses changes nothing', async (host) => {
  await join(host, 'same', 'owner', 'weir.egress=api, db');
  await expectServers(host, 'same', ['api', 'db']);
  assert.equal(await warningOf(host), undefined);
});

test('other rules restrict all containers of the network namespace, and allow nothing', async (host) => {
  await join(host, 'guest', 'same', 'weir.egress=db, cache');
  await expectServers(host, 'guest', ['db']);
  await expectServers(host, 'owner', ['db']);
  assert.equal(
    await warningOf(host),
    'the label weir.egress of guest also restricts owner, whose network it uses',
  );
});

test('they apply from the first packet after a reboot, and end with the removal of their container', async (host) => {
  await host.reboot();
  await host.agent();
  await host.startDockerd();
  await host.docker('start', ...SERVERS, 'owner');
  assert.equal((await serversOf(host, 'owner')).includes('api'), false);
  await expectServers(host, 'owner', ['db']);
  await host.docker('rm', 'guest');
  await expectServers(host, 'owner', ['api', 'db']);
  assert.equal(await warningOf(host), undefined);
});

test('ingress rules of a container that was created without the agent apply when that is back', async (host) => {
  await host.killAgent();
  await join(host, 'sidecar', 'api', 'weir.ingress=cache');
  await host.agent();
  await expectServers(host, 'owner', ['db']);
  await expectServers(host, 'cache', ['api', 'db', 'cache']);
});
