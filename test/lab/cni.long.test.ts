/** The commands of CNI, on a network that Docker's containers use too. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { api } from '../../base/core/index.ts';
import { addressIn, type CniCall, CniContainer, SERVER } from './cni.ts';
import { IMAGE, importLabImage, reachable, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { until } from './run.ts';

const network = 'shop';
let web = '';

const shared = lab({ name: 'cni' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await host.docker(
    'network',
    'create',
    ...DRIVERS,
    '--ipv6',
    '--subnet',
    '10.99.0.0/24',
    '--subnet',
    'fd99::/64',
    network,
  );
  web = await start(host, 'web', { network, labels: ['weir.ingress=role=client:80'] });
});

const container = (name: string): Promise<CniContainer> => CniContainer.create(shared.host.machine, name);

/** What the host has for containers. */
async function stateOf(host: LabHost): Promise<unknown> {
  const pools = await host.weirJson<api.Pool[]>('ipam', 'list');
  const endpoints = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
  return {
    allocated: pools.map(({ cidr, allocated }) => `${cidr} ${allocated}`).toSorted(),
    endpoints: endpoints.map(({ containerName }) => containerName),
    links: (await host.run(['ip', '-brief', 'link'])).match(/^weir\d+/gm),
  };
}

async function returnsTo(host: LabHost, before: unknown): Promise<void> {
  await until('nothing is left', async () => isDeepStrictEqual(await stateOf(host), before)).catch(async () =>
    assert.deepEqual(await stateOf(host), before),
  );
}

shared.test('ADD gives addresses, routes and an identity, and DEL takes all away', async (host) => {
  const before = await stateOf(host);
  const [client, other] = [await container('client'), await container('other')];
  const runtimeConfig = { ips: ['10.99.0.77/24'], mac: '02:11:22:33:44:55' };
  const call = { network, args: 'IgnoreUnknown=1;role=client', config: { runtimeConfig } };
  const result = await client.add(call);
  assert.deepEqual(result.ips[0], { address: '10.99.0.77/24', gateway: '10.99.0.1', interface: 1 });
  assert.match(result.ips[1]?.address ?? '', /^fd99::\w+\/64$/);
  assert.deepEqual(result.routes, [
    { dst: '0.0.0.0/0', gw: '10.99.0.1' },
    { dst: '::/0', gw: 'fd99::1' },
  ]);
  assert.match(await client.run('ip', 'link', 'show', 'eth0'), /ether 02:11:22:33:44:55/);
  assert.deepEqual(await client.add(call), result);
  const old = await other.add({ network, config: { cniVersion: '0.4.0' } });
  assert.deepEqual(
    old.ips.map(({ version }) => version),
    ['4', '6'],
  );
  for (const cniVersion of ['0.3.0', '0.3.1'])
    assert.deepEqual(await other.add({ network, config: { cniVersion } }), { ...old, cniVersion });
  assert.equal(await client.reaches(`http://${web}`), true);
  assert.equal(await other.reaches(`http://${web}`), false);
  await client.succeed('CHECK', { network, config: { prevResult: result } });
  await client.run('ip', 'address', 'delete', '10.99.0.77/24', 'dev', 'eth0');
  assert.match((await client.call('CHECK', { network })).error?.msg ?? '', /lacks the address 10.99.0.77/);
  for (const each of [client, other, other]) await each.succeed('DEL', { network, env: { CNI_NETNS: '' } });
  assert.doesNotMatch(await client.run('ip', 'link'), /eth0/);
  assert.equal((await client.call('CHECK', { network })).error?.code, 3);
  assert.deepEqual(await stateOf(host), before);
});

shared.test('a published port works in both families, and a failed ADD leaves nothing', async (host) => {
  const [server, late] = [await container('server'), await container('late')];
  const portMappings = [{ HostPort: 18081, ContainerPort: 80, Protocol: 'tcp', HostIP: '' }];
  const call = { network, config: { runtimeConfig: { portMappings } } };
  const result = await server.add(call);
  const process = host.machine.background(server.command(...SERVER));
  const urls = [`http://${addressIn(result)}`, `http://[${addressIn(result, 1)}]`];
  await until('both addresses answer', async () => (await reachable(host, 'web', urls)).size === 2);
  for (const address of ['127.0.0.1', '[::1]'])
    await host.run(['curl', '-gs', '--noproxy', '*', `http://${address}:18081/`]);
  const before = await stateOf(host);
  assert.match((await late.call('ADD', call)).error?.msg ?? '', /18081/);
  await returnsTo(host, before);
  assert.doesNotMatch(await late.run('ip', 'link'), /eth0/);
  process.kill();
  await server.succeed('DEL', call);
  await late.add(call);
  await late.succeed('DEL', call);
});

shared.test('bad input gets the code of the specification', async (host) => {
  const before = await stateOf(host);
  const box = await container('bad');
  await box.run('ip', 'link', 'add', 'taken', 'type', 'veth');
  const cases: [number, string, Partial<CniCall>][] = [
    [1, 'ADD', { config: { cniVersion: '0.2.0' } }],
    [1, 'CHECK', { config: { cniVersion: '0.3.1' } }],
    [1, 'STATUS', { config: { cniVersion: '1.0.0' } }],
    [2, 'ADD', { config: { ipam: { type: 'host-local' } } }],
    [4, 'REMOVE', {}],
    [4, 'ADD', { env: { CNI_CONTAINERID: '' } }],
    [4, 'ADD', { env: { CNI_IFNAME: 'a-name-that-is-too-long' } }],
    [4, 'ADD', { env: { CNI_IFNAME: 'taken' } }],
    [4, 'ADD', { env: { CNI_NETNS: '/etc/hostname' } }],
    [4, 'ADD', { env: { CNI_NETNS: '/proc/self/ns/net' } }],
    [4, 'ADD', { args: 'role' }],
    [6, 'ADD', { input: '{"cniVersion":' }],
    [7, 'ADD', { network: 'missing' }],
    [7, 'ADD', { config: { runtimeConfig: { portMappings: [{ hostPort: 70_000, containerPort: 80 }] } } }],
    [11, 'ADD', { config: { labelSource: 'runtime' } }],
    [50, 'STATUS', { network: 'missing' }],
    [100, 'ADD', { args: 'IP=10.1.2.3' }],
    [100, 'ADD', { args: `IP=${web}` }],
    [100, 'ADD', { args: 'weir.egress=a:b:c:d' }],
  ];
  for (const [code, command, call] of cases)
    assert.equal((await box.call(command, { network, ...call })).error?.code, code, JSON.stringify(call));
  await box.succeed('STATUS', { network });
  await returnsTo(host, before);
});

shared.test('DEL works without the agent, and a container keeps its address and its rules', async (host) => {
  const before = await stateOf(host);
  const [gone, stays] = [await container('gone'), await container('stays')];
  const first = await gone.add({ network });
  await stays.add({ network, args: 'role=client' });
  await host.killAgent();
  await gone.succeed('DEL', { network });
  assert.equal(await stays.reaches(`http://${web}`), true);
  await host.agent();
  await stays.succeed('CHECK', { network });
  assert.doesNotMatch(await gone.run('ip', 'link'), /eth0/);
  assert.equal(addressIn(await gone.add({ network })), addressIn(first));
  await gone.vanish();
  await stays.vanish();
  await returnsTo(host, before);
});

shared.test('GC removes the attachments that the runtime does not list, and only its own', async (host) => {
  const [kept, lost, job] = [
    await container('kept'),
    await container('lost'),
    await container('0123456789ab'),
  ];
  await kept.add({ network });
  await lost.add({ network });
  // as Nomad 1.11 calls it
  const nomad = 'NOMAD_REGION=global;NOMAD_NAMESPACE=default;NOMAD_JOB_ID=shop;NOMAD_GROUP_NAME=api';
  const args = `${nomad};NOMAD_ALLOC_ID=${job.name};role=client;nomad.job=other`;
  await job.add({ network, args, config: { cniVersion: '1.0.0', labelSource: undefined } });
  await kept.succeed('GC', {
    network,
    config: { 'cni.dev/valid-attachments': [{ containerID: 'kept', ifname: 'eth0' }] },
  });
  const endpoints = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
  assert.deepEqual(endpoints.map(({ containerName }) => containerName).toSorted(), [
    'kept',
    'shop-api-01234567',
    'web',
  ]);
  assert.ok(endpoints.some(({ identity }) => identity.labels.includes('container:nomad.job=shop')));
  assert.equal(await job.reaches(`http://${web}`), true);
  for (const each of [kept, job]) await each.succeed('DEL', { network });
});

shared.test(
  'a network that Docker removes stays until the containers of other runtimes have left',
  async (host) => {
    const before = await stateOf(host);
    await host.docker('network', 'create', ...DRIVERS, 'brief');
    const [one, two] = [await container('one'), await container('two')];
    const result = await one.add({ network: 'brief' });
    await host.docker('network', 'rm', 'brief');
    await two.add({ network: 'brief' });
    await two.run('busybox', 'ping', '-c', '1', addressIn(result));
    await two.run('busybox', 'ping', '-c', '1', result.ips[0]?.gateway ?? '');
    for (const each of [one, two]) await each.succeed('DEL', { network: 'brief' });
    await returnsTo(host, before);
  },
);

shared.test(
  "Docker's containers do not start on a network with the name of another runtime's",
  async (host) => {
    await host.weir('network', 'create', 'twin');
    await host.docker('network', 'create', ...DRIVERS, '-o', 'weir.egress=none', 'twin');
    const run = ['run', '--rm', '--network', 'twin', IMAGE, 'true'];
    assert.match((await host.attemptDocker(...run)).stderr, /NETWORK_EXISTS/);
    assert.match((await host.attemptWeir('status')).stdout, /Docker's network twin has the name of another/);
    await host.weir('network', 'delete', 'twin');
    await host.docker(...run);
    assert.doesNotMatch((await host.attemptWeir('status')).stdout, /twin/);
  },
);
