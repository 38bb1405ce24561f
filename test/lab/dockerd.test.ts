/** Tests restarts of dockerd: containers, labels and policy must stay the same. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { variants } from '../support/long.ts';
import { callApi, setPolicy } from './api.ts';
import { addressOf, reaches, remove, start } from './containers.ts';
import { cannotConnect, isDenied } from './denials.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { finish, sendCommand, startReceiver } from './probe.ts';
import type { Tally } from './probe.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const NETWORK = 'harbour';
const HOST = '192.168.79.1';
const OUTSIDE = '192.168.79.2';
const PORT = 8080;
const WEB = [{ ports: [{ port: '80', protocol: 'TCP' }] }];

let segment: Lan | undefined;
let outside: LabNamespace;
const dockerd = scene('restarts', async (host) => {
  segment = await Lan.start('quay');
  outside = await segment.neighbour('ship', `${OUTSIDE}/24`);
  const lan = { segment, address: `${HOST}/24`, gateway: OUTSIDE };
  await plugIn(host, lan);
  await host.docker('network', 'create', ...DRIVERS, NETWORK);
  await setPolicy(host, [
    {
      endpointSelector: { matchLabels: { role: 'server' } },
      ingress: [
        { fromEndpoints: [{ matchLabels: { role: 'client' } }], toPorts: WEB },
        { fromEntities: ['world'], toPorts: WEB },
      ],
    },
  ]);
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

async function startCast(host: LabHost): Promise<void> {
  for (const role of ['server', 'client', 'stranger']) {
    const flags = ['--restart', 'always', ...(role === 'server' ? ['-p', `${PORT}:80`] : [])];
    await start(host, role, { network: NETWORK, labels: [`role=${role}`], flags });
  }
}

/** Asserts that all three containers have their identities and that the policy is enforced. */
async function expectPolicy(host: LabHost): Promise<void> {
  await until('all endpoints have their labels', async () => {
    const endpoints = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
    const labels = endpoints
      .flatMap((endpoint) => endpoint.identity.labels)
      .filter((label) => label.startsWith('container:role='));
    return (
      endpoints.length === 3 &&
      labels.length === 3 &&
      endpoints.every((endpoint) => endpoint.state === 'ready')
    );
  });
  const address = await addressOf(host, 'server', NETWORK);
  assert.ok(await reaches(host, 'client', address));
  assert.ok(await isDenied(host, 'stranger', address));
  assert.ok(await isDenied(host, 'client', address, 81));
}

/**
 * Asserts that the published port is open from outside, is listed once per address family, and that no address is used
 * twice.
 */
async function expectPort(host: LabHost): Promise<void> {
  const url = `http://${HOST}:${PORT}`;
  const answer = async (): Promise<string> =>
    (await outside.attempt(['curl', '-s', '-m', '2', url])).stdout.trim();
  await until('the published port answers from outside', async () => (await answer()) === 'server');
  const services = await host.weirJson<api.Service[]>('service', 'list');
  assert.deepEqual(
    services.map(({ frontend, containerName }) => `${frontend.address}:${frontend.port} ${containerName}`),
    [`0.0.0.0:${PORT} server`, `:::${PORT} server`],
  );
  const address = await addressOf(host, 'server', NETWORK);
  const entries = await callApi<api.BpfService[]>(host, '/v1/bpf/lb');
  assert.deepEqual(
    entries.map(({ port, backendAddress }) => [port, backendAddress]),
    [
      [PORT, address],
      [PORT, address],
    ],
  );
  const [pool] = await callApi<api.Pool[]>(host, '/v1/ipam');
  assert.equal(pool?.allocated, 4); // including the gateway
  assert.equal((await callApi<api.BpfEndpoint[]>(host, '/v1/bpf/endpoint')).length, 3);
}

/**
 * Asserts that every container started with its own labels, although Docker's API does not answer while dockerd starts.
 */
function expectNoWaits(host: LabHost): void {
  assert.doesNotMatch(host.agentLog(Infinity), /starts without identity/);
}

for (const [how, end] of variants([
  ['gracefully', (host: LabHost) => host.stopDockerd()],
  ['with SIGKILL', (host: LabHost) => host.killDockerd()],
] as const)) {
  dockerd.test(
    `restarted ${how}: --restart always containers start again with their identities and ports`,
    async (host) => {
      await startCast(host);
      await expectPolicy(host);
      await expectPort(host);
      await end(host);
      await host.startDockerd();
      await expectPolicy(host);
      await expectPort(host);
      expectNoWaits(host);
      await remove(host);
      assert.deepEqual(await callApi<api.Endpoint[]>(host, '/v1/endpoints'), []);
      assert.deepEqual(await callApi<api.Service[]>(host, '/v1/services'), []);
    },
  );
}

/** Sends a call to the plugin as dockerd does. */
async function callPlugin(host: LabHost, call: string, body: object): Promise<void> {
  const url = `http://plugin/${call}`;
  const socket = await host.pluginSocket();
  await host.run(['curl', '-sf', '--unix-socket', socket, url, '-d', JSON.stringify(body)]);
}

// dockerd does not activate managed plugins, so there the agent needs up to 30 s to release the address
if (PLUGIN_FOLDER === '')
  dockerd.test.long(
    'a container starts with its --ip after dockerd was killed during its last start',
    async (host) => {
      const [network, address] = ['pier', '172.30.79.5'];
      const id = await host.docker('network', 'create', ...DRIVERS, '--subnet', '172.30.79.0/24', network);
      const pools = await callApi<api.Pool[]>(host, '/v1/ipam');
      const pool = pools.find(({ cidr }) => cidr === '172.30.79.0/24');
      await callPlugin(host, 'IpamDriver.RequestAddress', { PoolID: pool?.id, Address: address });
      const endpoint = { EndpointID: 'e'.repeat(64), Interface: { Address: `${address}/24` } };
      await callPlugin(host, 'NetworkDriver.CreateEndpoint', { NetworkID: id, ...endpoint });
      await host.killDockerd();
      await host.startDockerd();
      await start(host, 'pilot', { network, flags: ['--ip', address] });
      await remove(host, 'pilot');
    },
  );

dockerd.test.long('live-restore: running containers lose no packet while dockerd restarts', async (host) => {
  await host.stopDockerd();
  await host.startDockerd(['--live-restore']);
  const to = await startReceiver(host, 'sink', { network: NETWORK, port: 9000 });
  const stream = { tag: 'e', to, port: 9000, count: 0, intervalUs: 1000 };
  await start(host, 'source', { network: NETWORK, command: sendCommand(stream) });
  const before = await callApi<api.Endpoint[]>(host, '/v1/endpoints');
  await host.stopDockerd();
  await host.startDockerd(['--live-restore']);
  await start(host, 'late', { network: NETWORK });
  assert.ok(await cannotConnect(host, 'late', to)); // sink has no web server, so the connection is reset
  await remove(host, 'late');
  assert.deepEqual(await callApi<api.Endpoint[]>(host, '/v1/endpoints'), before);
  const { sent } = await finish<{ sent: number }>(host, 'source');
  const tallies = await finish<Record<string, Tally>>(host, 'sink');
  assert.deepEqual(tallies, { e: { received: sent, last: sent - 1 } });
});
