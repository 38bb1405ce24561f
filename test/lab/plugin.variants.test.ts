/** Tests the managed plugin: the first steps of a user, and everything that dockerd can do with plugins. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, setPolicy } from './api.ts';
import { addressOf, IMAGE, importLabImage, reachable, remove, start } from './containers.ts';
import { driversOf, PLUGIN } from './driver.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { disablePlugin, enablePlugin, pidOfPlugin, placeState, setPlugin } from './managed-plugin.ts';
import { run, until } from './run.ts';
import { runSandbox } from './sandbox-lab.ts';
import { addressesInUse, answers, endService, serve } from './swarm-service.ts';

const DRIVERS = driversOf(PLUGIN);
const NETWORK = 'harbour';
const ROLES = ['server', 'client', 'stranger'];
const ADMIT_CLIENT = {
  endpointSelector: { matchLabels: { role: 'server' } },
  ingress: [
    {
      fromEndpoints: [{ matchLabels: { role: 'client' } }],
      toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }],
    },
  ],
};

const ADDRESS = '192.168.78.1';
const ADMIT_TO_SERVICE = {
  endpointSelector: { matchLabels: { 'com.docker.swarm.service.name': 'web' } },
  ingress: [{ fromEndpoints: [{ matchLabels: { role: 'client' } }] }],
};

const plugin = lab({ name: 'plugin', dockerdFlags: ['--live-restore'] }, async (host) => {
  await importLabImage(host);
  await createPlugin(host);
  await enablePlugin(host);
  await host.docker('network', 'create', ...DRIVERS, NETWORK);
  for (const role of ROLES)
    await start(host, role, { network: NETWORK, labels: [`role=${role}`], flags: ['--restart', 'always'] });
});

/** Builds and installs the plugin from the checkout, as a user does. */
async function createPlugin(host: LabHost): Promise<void> {
  const build = [join(CHECKOUT, 'scripts/plugin-build'), '--create', PLUGIN];
  await run(build, { env: { DOCKER_HOST: `unix://${host.dockerSocket}` }, timeoutMs: 480_000 });
  await placeState(host);
}

/** Returns the endpoints in a fixed order, because a restart changes the order of the API. */
async function endpoints(host: LabHost): Promise<api.Endpoint[]> {
  return (await callApi<api.Endpoint[]>(host, '/v1/endpoints')).toSorted((a, b) => a.id - b.id);
}

/** Returns which clients can connect to which ports of the server, after all containers have their labels. */
async function verdicts(host: LabHost): Promise<string[]> {
  await until('all endpoints have their labels', async () => {
    const known = await endpoints(host).catch(() => []);
    const labels = known.flatMap(({ identity }) => identity.labels);
    return ROLES.every((role) => labels.includes(`container:role=${role}`));
  });
  const server = await addressOf(host, 'server', NETWORK);
  const urls = [`http://${server}:80`, `http://${server}:81`];
  const seen = await Promise.all(
    ['client', 'stranger'].map(async (from) =>
      [...(await reachable(host, from, urls))].map((url) => `${from} ${url.split(':').at(-1)}`),
    ),
  );
  return seen.flat().toSorted();
}

/** Returns the number of containers' network namespaces that the plugin sees, including new ones. */
async function namespacesSeen(host: LabHost): Promise<number> {
  const mounts = readFileSync(`/proc/${await pidOfPlugin(host)}/mountinfo`, 'utf8');
  return mounts.match(/ \/host\/run\/docker\/netns\/[0-9a-f]+ /g)?.length ?? 0;
}

const OPEN = ['client 80', 'client 81', 'stranger 80', 'stranger 81'];
const ADMITTED = ['client 80'];

plugin.test(
  'containers connect to each other as the policy allows, and `weir` on the host works',
  async (host) => {
    assert.deepEqual(await verdicts(host), OPEN);
    await setPolicy(host, [ADMIT_CLIENT]);
    assert.deepEqual(await verdicts(host), ADMITTED);
    await eventually(async () => {
      assert.match(await host.weir('status'), /docker: +Ok/);
      assert.equal((await host.weirJson<api.Network[]>('network', 'list'))[0]?.name, NETWORK);
    });
    assert.equal(await namespacesSeen(host), ROLES.length);
  },
);

plugin.test.long(
  'the datapath works while the plugin is disabled, and a reinstalled plugin continues with its state',
  async (host) => {
    const before = await endpoints(host);
    await disablePlugin(host);
    const url = `http://${await addressOf(host, 'server', NETWORK)}:80`;
    assert.deepEqual([...(await reachable(host, 'client', [url]))], [url]);
    assert.deepEqual([...(await reachable(host, 'stranger', [url]))], []);
    await host.docker('plugin', 'rm', '-f', PLUGIN);
    await createPlugin(host);
    await setPlugin(host, 'WEIR_NODE_NAME=harbour-1');
    await enablePlugin(host);
    assert.deepEqual(await endpoints(host), before);
    await eventually(async () => assert.match(await host.weir('status'), /node: +Ok +harbour-1/));
    assert.equal(await namespacesSeen(host), ROLES.length);
  },
);

plugin.test.long(
  'after a restart of dockerd with live-restore, the plugin still runs and receives Docker events',
  async (host) => {
    const pid = await pidOfPlugin(host);
    await host.stopDockerd();
    await host.startDockerd(['--live-restore']);
    assert.equal(await pidOfPlugin(host), pid);
    await start(host, 'late', { network: NETWORK, labels: ['role=late'] });
    const late = (await endpoints(host)).find((item) => item.containerName === 'late');
    assert.ok(late?.identity.labels.includes('container:role=late'));
    await remove(host, 'late');
  },
);

plugin.test.long('an allow expires although the plugin is frozen', async (host) => {
  await start(host, 'box', { network: NETWORK, labels: ['role=client', 'weir.egress=none'] });
  const url = `http://${await addressOf(host, 'server', NETWORK)}:80`;
  await host.weir('allow', 'box', 'server:80', '--for', '1h');
  await eventually(async () => assert.deepEqual([...(await reachable(host, 'box', [url]))], [url]));
  const pid = (await pidOfPlugin(host)) ?? 0;
  await host.weir('allow', 'box', 'server:80', '--for', '10s');
  process.kill(pid, 'SIGSTOP');
  await until('the timer kills the agent', async () => (await pidOfPlugin(host)) !== pid, 120_000);
  await eventually(async () => assert.equal((await reachable(host, 'box', [url])).size, 0));
  assert.match(host.dockerdLog(Infinity), /killing the agent, which is frozen/);
  assert.deepEqual(await verdicts(host), ADMITTED);
  await remove(host, 'box');
});

plugin.test.long('Docker restarts a killed plugin, also if dockerd was killed too', async (host) => {
  const pid = (await pidOfPlugin(host)) ?? 0;
  process.kill(pid, 'SIGKILL');
  await until('another process is there', async () => ![pid, undefined].includes(await pidOfPlugin(host)));
  assert.deepEqual(await verdicts(host), ADMITTED);
  await host.killDockerd();
  await host.startDockerd();
  assert.deepEqual(await verdicts(host), ADMITTED);
  await remove(host);
});

/**
 * Returns whether both replicas answer. A name resolves to either of them, and a task can run before it has its name.
 */
function expectBoth(host: LabHost, role: string, network: string): Promise<boolean> {
  const both = async (): Promise<boolean> => (await answers(host, role, network)).size === 2;
  return until(`${role} is answered by both replicas`, both, 60_000);
}

async function expectOnlyClients(host: LabHost, network: string): Promise<void> {
  await setPolicy(host, []);
  await expectBoth(host, 'stranger', network);
  await setPolicy(host, [ADMIT_TO_SERVICE]);
  await expectBoth(host, 'client', network);
  assert.equal((await answers(host, 'stranger', network)).size, 0);
}

/** Checks that weir balances the address that Docker has chosen for the service. */
async function expectVirtualAddress(host: LabHost): Promise<void> {
  const format = '{{range .Endpoint.VirtualIPs}}{{.Addr}}{{end}}';
  const [address = ''] = (await host.docker('service', 'inspect', '--format', format, 'web')).split('/');
  const [service] = await host.weirJson<api.Service[]>('service', 'list');
  assert.deepEqual([service?.addresses, service?.protocol, service?.origin], [[address], 'ANY', ['swarm']]);
  assert.equal(service?.backends.filter(({ state }) => state === 'healthy').length, 2);
}

plugin.test.long(
  'in a swarm, a service is reachable by name on a network that is configured on each node',
  async (host) => {
    await host.run(['ip', 'address', 'add', `${ADDRESS}/32`, 'dev', 'lo']);
    await host.docker('swarm', 'init', '--advertise-addr', ADDRESS);
    const configured = ['--config-only', '--ipam-driver', PLUGIN, '--subnet', '10.77.0.0/24'];
    await host.docker('network', 'create', ...configured, 'settings');
    const shared = ['--driver', PLUGIN, '--scope', 'swarm', '--attachable', '--config-from', 'settings'];
    await host.docker('network', 'create', ...shared, 'nodes');
    await serve(host, 'nodes');
    await expectOnlyClients(host, 'nodes');
    const [replica] = await endpoints(host);
    const labels = ['container:com.docker.swarm.service.name=web', 'weir:network=nodes'];
    assert.deepEqual(replica?.identity.labels, labels);
    await endService(host, 'nodes');
    assert.equal(await addressesInUse(host), 0);
  },
);

plugin.test.long(
  'on a swarm network, the virtual address of a service leads to its tasks, also after a restart of the manager',
  async (host) => {
    await disablePlugin(host);
    await setPlugin(host, 'WEIR_SCOPE=global');
    await enablePlugin(host);
    await host.docker('network', 'create', ...DRIVERS, '--subnet', '10.88.0.0/24', '--attachable', 'wide');
    await serve(host, 'wide');
    await expectOnlyClients(host, 'wide');
    await expectVirtualAddress(host);
    await host.stopDockerd();
    await host.startDockerd();
    await expectBoth(host, 'client', 'wide');
    assert.equal((await answers(host, 'stranger', 'wide')).size, 0);
    await expectVirtualAddress(host);
    await endService(host, 'wide');
    assert.deepEqual(await host.weirJson('service', 'list'), []);
    await until('all addresses are free', async () => (await addressesInUse(host)) === 0);
  },
);

plugin.test.long('weir run refuses Swarm networks without a container on this node', async (host) => {
  const refusal = async (...options: string[]): Promise<string> =>
    (await runSandbox(host, options, ['--rm', IMAGE, 'true'])).stderr;
  assert.match(await refusal(), /^weir: weir run cannot create its network in Swarm .*\n$/);
  await host.docker('network', 'create', ...DRIVERS, '--subnet', '10.89.0.0/24', '--attachable', 'unused');
  assert.match(
    await refusal('--network', 'unused'),
    /^weir: weir run cannot use the Swarm network unused .*\n$/,
  );
  await host.docker('network', 'rm', 'unused');
});

plugin.test.long('the status warns about a preset-dir that the plugin cannot read', async (host) => {
  await disablePlugin(host);
  await setPlugin(host, 'WEIR_PRESET_DIR=/srv/presets');
  await enablePlugin(host);
  const { stdout } = await host.attemptWeir('status');
  assert.match(stdout, /presets: +Warning .*the managed plugin cannot read \/srv\/presets/);
});

plugin.test('the removed plugin leaves nothing behind', async (host) => {
  await remove(host);
  await host.docker('network', 'rm', NETWORK);
  await host.docker('plugin', 'disable', PLUGIN);
  await host.docker('plugin', 'rm', PLUGIN);
  await host.weir('cleanup');
  assert.doesNotMatch(await host.run(['ip', '-br', 'link']), /weir/);
  for (const family of ['-4', '-6'])
    assert.doesNotMatch(await host.run(['ip', family, 'route']), /metric 2100000000/);
  for (const path of [
    '/run/weir',
    '/var/lib/weir/store.json',
    '/sys/fs/bpf/weir',
    '/run/docker/plugins/weir.sock',
  ])
    assert.equal(existsSync(join(`/proc/${host.machine.pid}/root`, path)), false, path);
});
