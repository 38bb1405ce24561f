/** Tests hosts that exchange packets of containers without a tunnel. They have only IPv6 addresses at first. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { ClusterLab, expectForgedPingsDropped } from './cluster-lab.ts';
import { addressOf, reaches, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

let cluster: ClusterLab;
let other: LabHost;
/** Addresses of the container `db` on the other host. */
let db: string;
let db6: string;

const native = lab(
  async () => {
    cluster = await ClusterLab.startIpv6('native1', 'native2');
    return cluster.hosts[0]!;
  },
  async (host) => {
    other = cluster.hosts[1]!;
    await cluster.prepare([...cluster.flags, '--routing', 'native']);
    await createOnAll(cluster.hosts, 'shop', '--ipv6');
    await start(host, 'web', { network: 'shop', labels: ['app=web'] });
    db = await start(other, 'db', { network: 'shop', labels: ['app=db'] });
    db6 = await addressOf(other, 'db', 'shop', 6);
    await other.docker('exec', 'db', 'sh', '-c', 'head -c 4000000 /dev/zero >/www/large');
    await until('the containers are connected', () => reaches(host, 'web', db));
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** Returns what a host reports about the other one. */
async function nodeOf(host: LabHost): Promise<api.Node | undefined> {
  return (await host.weirJson<api.Node[]>('node', 'list')).find(({ local }) => !local);
}

async function nodeMessage(host: LabHost): Promise<string> {
  return (await host.weirJson<api.Status>('status')).components['node']!.message;
}

native.test('containers of hosts on one segment use no tunnel, and the whole MTU', async (host) => {
  assert.deepEqual([await reaches(host, 'web', db), await reaches(host, 'web', db6)], [true, true]);
  assert.equal(await host.docker('exec', 'web', 'cat', '/sys/class/net/eth0/mtu'), '1500');
  await host.docker('exec', 'web', 'ping', '-c', '1', '-W', '2', '-s', '1472', db);
  await eventually(async () => {
    assert.equal((await nodeOf(host))?.routing, 'native');
    assert.match(await nodeMessage(host), /native routing$/);
  });
});

native.test(
  'drops packets from outside the cluster with the source address of a remote container',
  async (host) => {
    const machine = await cluster.segment.neighbour('native-forger', 'fd80::66/64');
    const web = await addressOf(host, 'web', 'shop');
    await machine.run(['ip', 'addr', 'add', `${web}/32`, 'dev', 'eth0']);
    await machine.run(['ip', 'route', 'add', db, 'via', 'inet6', 'fd80::2', 'dev', 'eth0', 'src', web]);
    await expectForgedPingsDropped(machine, other, db);
  },
);

native.test.long(
  'a host with another routing gets packets through the tunnel, and weir status warns about it',
  async (host) => {
    await cluster.restartAgent(1);
    await until('the status shows it', async () => /VXLAN is used to node2/.test(await nodeMessage(host)));
    assert.deepEqual([await reaches(host, 'web', db), await reaches(host, 'web', db6)], [true, true]);
    assert.equal((await nodeOf(host))?.routing, 'vxlan');
    const flags = ['-s', '-m', '5', '-o', '/dev/null', '-w', '%{size_download}'];
    assert.equal(await host.docker('exec', 'web', 'curl', ...flags, `http://${db}/large`), '4000000');
  },
);

native.test.long('a connection continues when a host gets another address', async (host) => {
  const flags = ['-s', '-m', '30', '--limit-rate', '300K', '-o', '/dev/null', '-w', '%{size_download}'];
  const download = host.docker('exec', 'web', 'curl', ...flags, `http://${db}/large`);
  await host.run(['ip', 'addr', 'add', '192.168.80.1/24', 'dev', 'eth0']);
  for (const address of ['192.168.80.2', '192.168.80.22']) {
    await other.run(['ip', '-4', 'addr', 'flush', 'dev', 'eth0']);
    await other.run(['ip', 'addr', 'add', `${address}/24`, 'dev', 'eth0']);
    await until('the other host follows', async () => (await nodeOf(host))?.address === address);
    await until('new connections work', () => reaches(host, 'web', db));
  }
  assert.equal(await download, '4000000');
});

native.test.long('a host may send packets through the tunnel from another of its addresses', async (host) => {
  await other.run(['ip', 'addr', 'add', '192.168.80.32/24', 'dev', 'eth0']);
  await other.run(['ip', 'route', 'add', '192.168.80.1/32', 'dev', 'eth0', 'src', '192.168.80.32']);
  await until('the other host has the address', () => reaches(host, 'web', db));
  assert.equal(await reaches(other, 'db', await addressOf(host, 'web', 'shop')), true);
});
