/** Tests networks of the cluster with IPv6 on small uplinks and paths, most with less than the 1280 bytes that IPv6 needs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { ClusterLab } from './cluster-lab.ts';
import { addressOf, reaches, start } from './containers.ts';
import { download, importTalkImage, LARGE_BYTES, startServer } from './encrypted-lab.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { expectOk, prints } from './printed.ts';
import { until } from './run.ts';

const DUAL = ['--ipv6', '--subnet', 'fd00:77::/64'];

/** Starts the containers web and db on two hosts. Returns the hosts, and the addresses of db. */
async function setUp(cluster: ClusterLab, mtu: number): Promise<[LabHost, LabHost, string[]]> {
  const [first, second] = cluster.hosts as [LabHost, LabHost];
  for (const [index, host] of cluster.hosts.entries()) {
    await host.run(['ip', 'link', 'set', 'eth0', 'mtu', String(mtu)]);
    await importTalkImage(host);
    await cluster.startAgent(index);
  }
  await createOnAll(cluster.hosts, 'shop', ...DUAL);
  await startServer(first, 'web');
  return [first, second, [await startServer(second, 'db'), await addressOf(second, 'db', 'shop', 6)]];
}

function mtuOf(host: LabHost, container: string): Promise<string> {
  return host.docker('exec', container, 'cat', '/sys/class/net/eth0/mtu');
}

async function fragmentsOf(host: LabHost): Promise<number> {
  const counters = await host.run(['nstat', '-asz', 'IpFragCreates', 'Ip6FragCreates']);
  return [...counters.matchAll(/Creates +(\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0);
}

/** The first packet of each size arrives, and TCP needs no fragments. */
async function expectTraffic(first: LabHost, second: LabHost, addresses: string[]): Promise<void> {
  for (const address of addresses) {
    await until('the containers are connected', () => reaches(first, 'web', address));
    const before = await fragmentsOf(second);
    assert.equal(await first.docker('exec', 'web', ...download(address)), String(LARGE_BYTES));
    assert.ok((await fragmentsOf(second)) - before < 50, 'only probes are fragmented');
    assert.equal(await first.run(download(address)), String(LARGE_BYTES));
    for (const size of [1280 - (address.includes(':') ? 48 : 28), 4000]) {
      const ping = ['busybox', 'ping', '-c', '1', '-W', '3', '-s', String(size), address];
      await first.docker('exec', 'web', ...ping);
      await first.run(ping);
    }
  }
  for (const host of [first, second]) await expectOk(host);
}

test('with an MTU of 1380, running and new containers keep IPv6 when the encryption is turned on', async () => {
  await using cluster = await ClusterLab.start('mtu1', 'mtu2');
  const [first, second, addresses] = await setUp(cluster, 1380);
  await createOnAll(cluster.hosts, 'plain');
  await start(first, 'old', { network: 'plain' });
  await first.weir('cluster', 'encryption', 'on');
  await eventually(async () => {
    const mtus = [await mtuOf(first, 'web'), await mtuOf(second, 'db'), await mtuOf(first, 'old')];
    assert.deepEqual(mtus, ['1280', '1280', '1264']);
  });
  await startServer(second, 'new');
  await cluster.restartAgent(0);
  await expectTraffic(first, second, [...addresses, await addressOf(second, 'new', 'shop', 6)]);
});

test('with an MTU of 1280, containers have IPv6, and the status reports lost fragments', async () => {
  await using cluster = await ClusterLab.start('mtu3', 'mtu4');
  const [first, second, addresses] = await setUp(cluster, 1280);
  await expectTraffic(first, second, addresses);
  await createOnAll(cluster.hosts, 'plain');
  await start(first, 'published', { network: 'plain', flags: ['-p', '8080:80'] });
  await first.run(['ip', 'address', 'add', 'fd80::1/64', 'dev', 'eth0', 'nodad']);
  await second.run(['ip', 'address', 'add', 'fd80::2/64', 'dev', 'eth0', 'nodad']);
  await eventually(async () =>
    assert.equal(await second.run(['curl', '-sm2', 'http://[fd80::1]:8080']), 'published'),
  );
  await first.weir('cluster', 'encryption', 'on');
  await expectTraffic(first, second, addresses);
  const chain =
    'chain netdev lab in { type filter hook ingress device eth0 priority 0; ip frag-off & 0x1fff != 0 drop; }';
  await second.run(['nft', `add table netdev lab; add ${chain}`]);
  await prints(first, 'status', /Warning .*node2 .* fragments.* 1388 /);
  await second.run(['nft', 'delete table netdev lab']);
  await expectOk(first);
});

test('hosts that have only IPv6 and an MTU of 1280 need WireGuard for fragments, and say so', async () => {
  await using cluster = await ClusterLab.startIpv6('mtu5', 'mtu6');
  const [first, second, addresses] = await setUp(cluster, 1280);
  await prints(first, 'status', /Warning .*node2 .* fragments.* 1350 .*weir cluster encryption on/);
  assert.equal(await first.docker('exec', 'web', ...download(addresses[1]!)), String(LARGE_BYTES));
  assert.equal(await first.run(download(addresses[1]!)), String(LARGE_BYTES));
  await first.weir('cluster', 'encryption', 'on');
  await expectTraffic(first, second, addresses.slice(1));
});

test('the status reports an encrypted path that is too small only for containers with IPv6', async () => {
  await using cluster = await ClusterLab.start('mtu7', 'mtu8');
  const [first, second, addresses] = await setUp(cluster, 1500);
  await first.weir('cluster', 'encryption', 'on');
  await expectTraffic(first, second, addresses);
  const chain =
    'chain netdev lab in { type filter hook ingress device eth0 priority 0; udp dport 8473-8474 ip length > 1492 drop; }';
  await first.run(['nft', `add table netdev lab; add ${chain}`]);
  await prints(first, 'status', /Warning .*node2 .* drops packets above 1484 bytes/);
  for (const host of cluster.hosts) await host.run(['ip', 'link', 'set', 'eth0', 'mtu', '1484']);
  await eventually(async () =>
    assert.deepEqual([await mtuOf(first, 'web'), await mtuOf(second, 'db')], ['1376', '1376']),
  );
  await expectTraffic(first, second, addresses);
});
