/** Tests the subnets of cluster-wide networks: one stack that starts on all hosts at once, and a network that grows. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { type api, prefixAround } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, importLabImage, reaches, start } from './containers.ts';
import { DRIVER } from './driver.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

function composeUp(host: LabHost, order: readonly string[]): Promise<string> {
  const file = join(host.machine.folder, 'compose.json');
  const web = { image: IMAGE, command: ['httpd', '-f'], stop_signal: 'SIGKILL', networks: order };
  const local = { driver: DRIVER, ipam: { driver: DRIVER } };
  const wide = { ...local, driver_opts: { 'weir.span': 'cluster' } };
  const networks = Object.fromEntries(order.map((name) => [name, name === 'own' ? local : wide]));
  writeFileSync(file, JSON.stringify({ services: { web }, networks }));
  return host.compose('-p', 'shop', '-f', file, 'up', '-d');
}

function addressOn(host: LabHost, network: string): Promise<string> {
  const format = `{{.NetworkSettings.Networks.shop_${network}.IPAddress}}`;
  return host.docker('inspect', '-f', format, 'shop_web_1').then((text) => text.trim());
}

async function expectOk(hosts: readonly LabHost[]): Promise<void> {
  for (const host of hosts)
    await eventually(async () =>
      assert.doesNotMatch((await host.attemptWeir('status')).stdout, /Warning|Failure/),
    );
}

test('a stack that starts on three hosts at once has one subnet for each cluster-wide network', async () => {
  await using cluster = await ClusterLab.start('atonce1', 'atonce2', 'atonce3');
  const { hosts } = cluster;
  await cluster.prepare();
  for (const host of hosts)
    await until(
      'it has the networks',
      async () => (await host.weirJson<api.ClusterStatus>('cluster', 'status')).hasNetworks === true,
    );
  const orders = [
    ['front', 'back', 'own'],
    ['back', 'own', 'front'],
    ['own', 'front', 'back'],
  ];
  for (let round = 0; round < 2; round++)
    await Promise.all(hosts.map((host, at) => composeUp(host, orders[at]!)));
  const subnets = new Set<string>();
  for (const network of ['front', 'back', 'own']) {
    const addresses = await Promise.all(hosts.map((host) => addressOn(host, network)));
    for (const address of addresses) subnets.add(prefixAround(address, 24).text);
    for (const host of network === 'own' ? [] : hosts)
      for (const address of addresses)
        await eventually(() => host.docker('exec', 'shop_web_1', 'ping', '-c', '1', '-W', '1', address));
  }
  assert.equal(subnets.size, 2 + hosts.length);
  for (const host of hosts) assert.equal((await host.docker('network', 'ls')).match(/shop_/g)?.length, 3);
  await expectOk(hosts);
  const create = ['network', 'create', '--span', 'cluster', 'again'];
  for (let round = 0; round < 2; round++) await Promise.all(hosts.map((host) => host.weir(...create)));
  await assert.rejects(hosts[0]!.weir(...create, '--internal'), /exists already/);
});

test('a network of 0.5.0 grows while a host of 0.5.0 uses it', async () => {
  await using cluster = await ClusterLab.start('grown1', 'grown2', 'grown3');
  const [old, , second] = cluster.hosts as [LabHost, LabHost, LabHost];
  for (const host of cluster.hosts) await importLabImage(host);
  // A /26 has address blocks for two hosts.
  const flags = ['--node-name', 'node1', '--node-prefix-length', '26', ...cluster.flags];
  const former = old.spawnAgent(flags, `${peer('release-9e541de7')}/bin/weir`);
  await former.ready();
  for (const index of [1, 2]) await cluster.startAgent(index);
  await createOnAll(cluster.hosts, 'shop');
  await createOnAll(cluster.hosts, 'inner', '--internal');
  const expectConnected = async (
    network: string,
    hosts: readonly LabHost[],
    all: readonly string[],
  ): Promise<void> => {
    for (const host of hosts)
      for (const address of all)
        await until(`${address} is reachable`, () => reaches(host, network, address));
  };
  const addresses = { shop: [] as string[], inner: [] as string[] };
  for (const [network, all] of Object.entries(addresses))
    for (const host of cluster.hosts) all.push(await start(host, network, { network }));
  assert.equal(new Set(addresses.shop.map((address) => prefixAround(address, 26).text)).size, 2);
  await expectConnected('shop', cluster.hosts, addresses.shop);
  await expectConnected('inner', cluster.hosts, addresses.inner);
  await former.stop();
  await cluster.startAgent(0);
  await second.killAgent();
  await cluster.startAgent(2);
  await expectConnected('inner', cluster.hosts, addresses.inner);
  await expectOk(cluster.hosts);
});
