/** Tests how floating addresses move between two hosts, by ARP and NDP. Each test starts from the state of the one before. */
import assert from 'node:assert/strict';
import { after, type TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { IMAGE, start } from './containers.ts';
import {
  addIpv6,
  addressLine,
  FLOATING,
  onlyHolder,
  pageOf,
  startFloatingSite,
  untilServed,
  untilStatus,
} from './floating-lab.ts';
import { timed } from './health-lab.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const [IPV4] = FLOATING;
let cluster: ClusterLab;
let client: LabNamespace;

const { test } = lab(
  async () => (cluster = await ClusterLab.start('failover1', 'failover2')).hosts[0]!,
  async () => {
    await cluster.prepare();
    client = await startFloatingSite(cluster, 'failover-client');
    // An announcement only updates an existing entry, and the kernel deletes one that is unused for a minute.
    for (const family of ['ipv4', 'ipv6'])
      await client.run(['sysctl', '-w', `net.${family}.neigh.eth0.gc_stale_time=3600`]);
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** Waits until the client's kernel has the MAC address of a host for an address. Only an announcement changes it. */
async function untilAnnounced(context: TestContext, address: string, host: LabHost): Promise<void> {
  const [, , mac = ''] = (await host.run(['ip', '-brief', 'link', 'show', 'eth0'])).split(/\s+/);
  await timed(context, `${address} is announced`, async () =>
    (await client.run(['ip', 'neighbour', 'show', address])).includes(mac),
  );
}

async function rolesOf(address: string): Promise<{ index: number; holder: LabHost; other: LabHost }> {
  const index = await onlyHolder(cluster.hosts, address);
  return { index, holder: cluster.hosts[index]!, other: cluster.hosts[1 - index]! };
}

test('two hosts that start a service at once get the same addresses, and agree on one holder', async () => {
  const holders = await Promise.all(FLOATING.map((address) => onlyHolder(cluster.hosts, address)));
  const expected = FLOATING.map((address, at) => [address, [`node${holders[at]! + 1}`], ['site']]).join();
  for (const host of cluster.hosts) {
    await until('the host lists the holders', async () => {
      const list = await host.weirJson<api.FloatingAddress[]>('floating', 'list');
      return list.map(({ address, hosts, services }) => [address, hosts, services]).join() === expected;
    });
    await untilStatus(host, 'ok');
  }
  assert.match(await addressLine(cluster.hosts[holders[0]!]!, IPV4), /scope host .*valid_lft \d\dsec/);
  assert.match(await addressLine(cluster.hosts[holders[1]!]!, FLOATING[1]), /deprecated .*valid_lft \d\dsec/);
});

test('a service on a network of one host is held there, and its port is taken on the other host', async (first) => {
  const second = cluster.hosts[1]!;
  for (const host of cluster.hosts) await create(host, 'own');
  await start(second, 'blog', { network: 'own', labels: ['weir.service=blog:80', 'weir.publish=lan:80:80'] });
  await untilServed(client, '192.168.80.241', /^blog$/);
  await until('the first host lists it', async () =>
    /241 .*node2 +blog/.test(await first.weir('floating', 'list')),
  );
  const labels = ['-l', 'weir.service=wiki:80', '-l', 'weir.publish=192.168.80.241:80:80'];
  const { stderr } = await first.attemptDocker('run', '--rm', '--network', 'own', ...labels, IMAGE, 'true');
  assert.match(stderr, /is published for service blog on network own of host node2 already/);
  await second.docker('rm', '-f', 'blog');
});

test('without etcd, the other host answers when the holder is cut off, and hands the address back', async (_, context) => {
  cluster.killEtcd();
  for (const address of FLOATING) {
    const { index, holder, other } = await rolesOf(address);
    await untilServed(client, address);
    await cluster.segment.disconnect(holder.machine);
    await untilAnnounced(context, address, other);
    await untilServed(client, address, new RegExp(`site${2 - index}`));
    await cluster.segment.reconnect(holder.machine);
    await untilAnnounced(context, address, holder);
    assert.equal(await onlyHolder(cluster.hosts, address), index);
    await untilServed(client, address, new RegExp(`site${index + 1}`));
  }
});

test('without etcd, only a new address of a range is refused', async (host) => {
  const labels = (publish: string): string[] => ['weir.service=wiki:80', `weir.publish=${publish}:80:80`];
  await assert.rejects(
    start(host, 'wiki0', { network: 'own', labels: labels('lan') }),
    /etcd does not answer/,
  );
  await start(host, 'wiki', { network: 'own', labels: labels('192.168.80.243') });
  await untilServed(client, '192.168.80.243', /^wiki$/);
  await host.docker('rm', '-f', 'wiki');
});

test('a restart of the agent moves nothing; if it stays away, the other host takes over before the address expires', async (_, context) => {
  const { index, holder, other } = await rolesOf(IPV4);
  const takeovers = async (): Promise<unknown> =>
    /takeovers_total\s+(\d+)/.exec(await other.weir('metrics', 'list'))![1];
  const [before, killedAt] = [await takeovers(), performance.now()];
  await cluster.restartAgent(index);
  await untilStatus(holder, 'ok');
  // the other host waits for 20 s, and a start on a busy machine can take longer
  if (performance.now() - killedAt < 15_000) assert.equal(await takeovers(), before);
  else await untilAnnounced(context, IPV4, holder);
  process.kill(holder.agentPid, 'SIGTERM');
  await until('the address has expired', async () => (await addressLine(holder, IPV4)) === '');
  assert.notEqual(await addressLine(other, IPV4), '');
  await untilAnnounced(context, IPV4, other);
  assert.match(await pageOf(client, IPV4), /^site/);
  await cluster.startAgent(index);
  await untilAnnounced(context, IPV4, holder);
});

test('the other host answers when the holder loses power, which serves again after a reboot without etcd', async (_, context) => {
  const { index, holder, other } = await rolesOf(IPV4);
  await holder.reboot();
  await untilAnnounced(context, IPV4, other);
  await untilServed(client, IPV4);
  await addIpv6(holder, index);
  await cluster.startAgent(index);
  await holder.startDockerd();
  await cluster.segment.disconnect(other.machine);
  for (const address of FLOATING) await untilServed(client, address, new RegExp(`site${index + 1}`));
  await cluster.segment.reconnect(other.machine);
  cluster.startEtcd();
  for (const host of cluster.hosts) await untilStatus(host, 'ok');
});

test('a holder that loses the link of a second LAN leaves the address to the other host', async (first) => {
  await using office = await Lan.start('failover-office');
  const visitor = await office.neighbour('failover-visitor', '192.168.82.67/24');
  for (const [index, host] of cluster.hosts.entries())
    await office.attach(host.machine, 'eth1', `192.168.82.${index + 1}/24`);
  await until(
    'eth1 is an uplink',
    async () => (await first.attemptWeir('floating', 'add', 'office', '192.168.82.240')).code === 0,
  );
  await start(first, 'desk', {
    network: 'shop',
    labels: ['weir.service=desk:80', 'weir.publish=office:80:80'],
  });
  await untilServed(visitor, '192.168.82.240', /^desk$/);
  const { index, holder } = await rolesOf('192.168.82.240');
  await holder.run(['ip', 'link', 'set', 'eth1', 'down']);
  await until(
    'the other host has it',
    async () => (await onlyHolder(cluster.hosts, '192.168.82.240')) !== index,
  );
  await untilServed(visitor, '192.168.82.240', /^desk$/);
  assert.equal((await componentOf(holder, 'floating'))?.state, 'ok');
});
