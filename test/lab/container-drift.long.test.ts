/** The comparisons of published ports and rules in labels, after changes that the agent has not made. */
import assert from 'node:assert/strict';
import { basename } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { statusOf } from './api.ts';
import { CniContainer } from './cni.ts';
import { LabContainerd } from './containerd.ts';
import { IMAGE, importLabImage, reaches, remove, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { create } from './network-tests.ts';

const GET = ['curl', '-s', '--noproxy', '*', '-m', '2', '127.0.0.1:8080'];
const NO_DIFFERENCES = /^no differences/;
let web = '';

const { test } = lab({ name: 'cdrift' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await create(host, 'shop');
  web = await start(host, 'web', {
    network: 'shop',
    flags: ['-p', '8080:80'],
    labels: ['weir.egress=none'],
  });
});

const drift = async (host: LabHost): Promise<string> =>
  (await statusOf(host)).components['drift']?.message ?? '';

/** Removes the ports of an endpoint with a call that no runtime has made. */
async function revoke(host: LabHost, container: string): Promise<void> {
  const endpoints = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
  const EndpointID = endpoints.find(({ containerName }) => containerName === container)?.endpointId;
  const url = 'http://plugin/NetworkDriver.RevokeExternalConnectivity';
  const socket = ['--noproxy', '*', '--unix-socket', await host.pluginSocket()];
  assert.equal(await host.run(['curl', '-s', ...socket, '-d', JSON.stringify({ EndpointID }), url]), '{}');
}

async function emptyMap(host: LabHost, name: string): Promise<void> {
  const path = await host.run(['find', '/sys/fs/bpf', '-name', name, '-print', '-quit']);
  const entries = JSON.parse(await host.run(['bpftool', '-j', 'map', 'dump', 'pinned', path])) as {
    key: string[];
  }[];
  assert.notEqual(entries.length, 0, name);
  for (const { key } of entries) await host.run(['bpftool', 'map', 'delete', 'pinned', path, 'key', ...key]);
}

test('containers with every kind of published port differ in nothing', async (host) => {
  await create(host, 'inner', '--internal');
  await create(host, 'ignoring', '-o', 'weir.ports=ignore');
  await create(host, 'routed', '-o', 'com.docker.network.bridge.gateway_mode_ipv4=routed');
  await host.docker('network', 'create', 'bridged');
  const names = ['shop', 'inner', 'ignoring', 'routed', 'bridged'];
  for (const [at, network] of names.entries()) {
    const ports = [`127.0.0.1:${9000 + at}:80`, '81', `91${at}0-91${at}9:82/udp`].flatMap((port) => [
      '-p',
      port,
    ]);
    await start(host, network, { network, flags: [...ports, '--expose', '83', '-P'] });
  }
  assert.match(await drift(host), NO_DIFFERENCES);
  await host.docker('network', 'connect', 'shop', 'bridged');
  await host.docker('network', 'connect', 'shop', 'inner');
  assert.match(await drift(host), NO_DIFFERENCES);
  await host.docker('network', 'disconnect', 'bridged', 'bridged');
  assert.match(await drift(host), NO_DIFFERENCES);
  await remove(host, ...names);
});

test('a port that Docker has published and its endpoint lacks is reported until a restart', async (host) => {
  await revoke(host, 'web');
  assert.equal(await drift(host), 'container web lacks its published port 80/tcp: restart it');
  await host.docker('restart', 'web');
  assert.match(await drift(host), NO_DIFFERENCES);
  await eventually(async () => assert.equal(await host.run(GET), 'web'));
});

test('a port that another runtime has published and its endpoint lacks is reported', async (host) => {
  const container = await CniContainer.create(host.machine, 'task');
  const portMappings = [{ hostPort: 8081, containerPort: 80, protocol: 'tcp' }];
  const call = { network: 'shop', config: { runtimeConfig: { portMappings } } };
  assert.equal((await container.call('ADD', call)).error, undefined);
  assert.match(await drift(host), NO_DIFFERENCES);
  await revoke(host, 'task');
  assert.equal(await drift(host), 'container task lacks its published port 80/tcp: restart it');
  await container.call('DEL', call);
  assert.match(await drift(host), NO_DIFFERENCES);
});

test('ports and identities that were deleted from the maps or from netfilter come back', async (host) => {
  for (const map of ['weir_service', 'weir_device', 'weir_endpoint']) {
    await emptyMap(host, map);
    assert.match(await drift(host), NO_DIFFERENCES);
    assert.equal(await host.run(GET), 'web', map);
  }
  assert.match(
    host.agentLog(),
    /repaired a difference.*port 8080\/tcp[^]*repaired a difference.*identity of web/,
  );
  await host.run(['nft', 'flush', 'map', 'ip', 'weir', 'ports']);
  await eventually(async () =>
    assert.match(await host.run(['nft', 'list', 'map', 'ip', 'weir', 'ports']), /8080/),
  );
});

test("the rules of a container in the network of one on Docker's bridge are reported", async (host) => {
  const idle = ['--stop-timeout', '0', IMAGE, 'sleep', '600'];
  const guest = (owner: string): Promise<string> =>
    host.docker(
      'run',
      '-d',
      '--name',
      `in-${owner}`,
      '--network',
      `container:${owner}`,
      '-l',
      'weir.egress=none',
      ...idle,
    );
  for (const [name, network] of Object.entries({ plain: 'bridge', cut: 'none', ours: 'shop' }))
    await host.docker('run', '-d', '--name', name, '--network', network, ...idle);
  for (const owner of ['cut', 'ours']) await guest(owner);
  assert.match(await drift(host), NO_DIFFERENCES);
  assert.equal(await reaches(host, 'in-ours', web), false);
  await guest('plain');
  assert.match(
    await drift(host),
    /^the rules in the labels of Docker's container in-plain do not apply: it is on no weir/,
  );
  await host.docker('network', 'connect', 'bridge', 'ours');
  assert.match(await drift(host), /in-ours do not apply: it uses the networks of ours/);
  await remove(host, 'in-plain', 'in-ours', 'in-cut', 'plain', 'cut', 'ours');
  assert.match(await drift(host), NO_DIFFERENCES);
});

test("the rules of containerd's containers are reported if they are on no weir network", async (host) => {
  const containerd = new LabContainerd(host.machine);
  await containerd.start('shop');
  await containerd.importImage('localhost/lab:1', {});
  const ctr = (name: string, ...flags: string[]): Promise<string> => {
    const cgroup = ['--cgroup', `/${basename(host.machine.folder)}/${name}`];
    const rule = ['--label', 'weir.egress=none'];
    return containerd.ctr(
      'run',
      '-d',
      ...cgroup,
      ...rule,
      ...flags,
      'localhost/lab:1',
      name,
      '/bin/sleep',
      '600',
    );
  };
  await ctr('alone');
  assert.match(await drift(host), NO_DIFFERENCES);
  await ctr('on-host', '--net-host');
  assert.match(await drift(host), /^the rules in the labels of containerd's container on-host do not apply/);
  await containerd.ctr('tasks', 'delete', '--force', 'on-host');
  await ctr('ours', '--cni');
  assert.match(await drift(host), NO_DIFFERENCES);
});
