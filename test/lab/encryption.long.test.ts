/** Tests the encryption of a cluster that weir manages: under load, with faults, and when hosts join and leave. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { ClusterLab } from './cluster-lab.ts';
import { reaches, remove, start } from './containers.ts';
import { capture, download, encryptionOf, expectDrop, importTalkImage } from './encrypted-lab.ts';
import { LARGE_BYTES, openConnection, SECRET, startServer } from './encrypted-lab.ts';
import { type LabHost, WEIR } from './host.ts';
import { lab } from './lab-test.ts';
import { createOnAll, hasNetwork, refused } from './network-tests.ts';
import { until } from './run.ts';

const ROUNDS = 20;
const NATIVE = ['--routing', 'native'];

let cluster: ClusterLab;
let second: LabHost;
let third: LabHost;
let token: string;
let db: string;

const encrypted = lab(
  async () => {
    cluster = await ClusterLab.start('keys1', 'keys2', 'keys3');
    return cluster.hosts[0]!;
  },
  async (host) => {
    [, second, third] = cluster.hosts as [LabHost, LabHost, LabHost];
    await Promise.all(cluster.hosts.map(importTalkImage));
    await Promise.all(cluster.hosts.map((_, index) => cluster.startAgent(index, NATIVE)));
    [, token = ''] = /cluster join (\S+)/.exec(await host.weir('cluster', 'init', '--encrypt')) ?? [];
    await second.weir('cluster', 'join', token);
    await createOnAll([host, second], 'shop');
    db = await startServer(second, 'db');
    await startServer(host, 'web');
    await until('the containers are connected', () => reaches(host, 'web', db));
  },
);
after(() => cluster[Symbol.asyncDispose]());

/** Returns the name of the one WireGuard device that a host has between changes. */
async function deviceOf(host: LabHost): Promise<string> {
  return host.run(['wg', 'show', 'interfaces']);
}

/** Makes a program fail on a host. The result undoes that. */
async function disable(host: LabHost, program: string): Promise<() => Promise<unknown>> {
  const path = await host.run(['which', program]);
  await host.run(['mount', '--bind', '/bin/false', path]);
  return () => host.run(['umount', '--lazy', path]);
}

encrypted.test(
  'no payload is in the clear during 20 rotations and 20 kills of agents',
  async (host, context) => {
    const stop = await capture(host, 'host 192.168.80.2');
    const closeConnection = await openConnection(host, db);
    const loop = `while :; do ${download(db).join(' ')} || echo failed; echo; sleep 0.5; done`;
    await start(host, 'load', { network: 'shop', command: ['sh', '-c', loop] });
    const keys = new Set<string>();
    for (let round = 0; round < ROUNDS; round++) {
      // the agent of the second host is killed during the rotation, that of the first one after it
      const rotation = host.weir('cluster', 'encryption', 'rotate');
      if (round % 2 === 1) await cluster.restartAgent(1, NATIVE);
      await rotation.catch(() => host.weir('cluster', 'encryption', 'status'));
      await until('the rotation has ended', async () => (await encryptionOf(host)).state === 'on');
      for (const { publicKey } of (await encryptionOf(host)).hosts) keys.add(publicKey);
      if (round % 2 === 0) await cluster.restartAgent(0, NATIVE);
    }
    const { again } = await closeConnection();
    const sizes = (await host.docker('logs', 'load')).split('\n').filter(Boolean);
    await remove(host, 'load');
    const packets = await stop();
    context.diagnostic(
      `${sizes.length} downloads, ${packets.length} bytes captured, ${again} retransmissions`,
    );
    assert.equal(keys.size, 2 * ROUNDS);
    assert.deepEqual(new Set(sizes), new Set([String(LARGE_BYTES)]));
    assert.ok(packets.length > sizes.length * LARGE_BYTES, 'the capture has the downloads');
    assert.ok(!packets.includes(SECRET));
  },
);

encrypted.test('a backup has the setting, and no store, log or archive has a private key', async (host) => {
  const secret = await host.run(['sh', '-c', 'cat /var/lib/weir/wireguard/*.key']);
  const backup = join(host.machine.folder, 'backup.json');
  await host.weir('cluster', 'backup', backup);
  assert.match(readFileSync(backup, 'utf8'), /"phase": "on"/);
  const archive = `cd ${host.machine.folder} && "$0" bugtool >/dev/null && tar -xOf weir-*.tar*`;
  const texts = [
    readFileSync(backup, 'utf8'),
    host.agentLog(Infinity),
    await host.run(['sh', '-c', archive, WEIR]),
  ];
  assert.ok(texts.every((text) => text !== '' && !text.includes(secret)));
  const files = await host.run(['grep', '-rlF', '--', secret, '/var/lib/weir']);
  assert.match(files, /^\/var\/lib\/weir\/wireguard\/\d+\.key$/);
});

encrypted.test(
  'packets are dropped while the device cannot be configured, and pass after that',
  async (host) => {
    const stop = await capture(host, `host ${db} or udp port 8472`);
    const enable = await disable(host, 'wg');
    await host.run(['ip', 'link', 'delete', await deviceOf(second)]);
    await expectDrop(host, 'No WireGuard device or key for the other host', async () =>
      assert.equal(await reaches(host, 'web', db), false),
    );
    assert.match((await host.attemptWeir('status')).stdout, /node1: wg has failed/);
    await enable();
    await until('the containers are connected again', () => reaches(host, 'web', db));
    assert.equal((await stop()).length, 24, 'the capture has only the header of its file');
  },
);

encrypted.test('a host that joins encrypts, and its key stops working when it is evicted', async (host) => {
  await third.weir('cluster', 'join', token);
  await until('the host has the network', () => hasNetwork(third, 'shop'));
  await startServer(third, 'late');
  await until('it reaches containers of others', () => reaches(third, 'late', db));
  const key = (await encryptionOf(third)).hosts.find(({ local }) => local)!.publicKey;
  const hasKey = async (): Promise<boolean> =>
    (await second.run(['wg', 'show', 'all', 'peers'])).includes(key);
  assert.ok(await hasKey());
  await third.killAgent();
  assert.ok(await reaches(third, 'late', db));
  await host.weir('cluster', 'evict', 'node3');
  await until('the peer is removed', async () => !(await hasKey()));
  assert.equal(await reaches(third, 'late', db), false);
});

encrypted.test('a host that starts without etcd and without its devices encrypts again', async (host) => {
  const device = await deviceOf(second);
  await host.run(['iptables', '-I', 'INPUT', '-p', 'tcp', '-s', '192.168.80.2', '-j', 'DROP']);
  await second.killAgent();
  await second.run(['ip', 'link', 'delete', device]);
  await cluster.startAgent(1, NATIVE);
  assert.equal((await encryptionOf(second)).state, 'on');
  await until('the containers are connected again', () => reaches(host, 'web', db));
  await host.run(['iptables', '-F', 'INPUT']);
});

encrypted.test(
  'on names a host without WireGuard and a blocked port, and ends no connection',
  async (host) => {
    await until(
      'encryption is off',
      async () => (await host.attemptWeir('cluster', 'encryption', 'off')).code === 0,
    );
    const closeConnection = await openConnection(host, db);
    refused(await host.attemptWeir('cluster', 'encryption', 'rotate'), /encryption is not on/);
    const enable = await disable(second, 'wg');
    refused(
      await host.attemptWeir('cluster', 'encryption', 'on'),
      /stays off, because of node2: wg has failed/,
    );
    await enable();
    await second.run(['iptables', '-I', 'INPUT', '-p', 'udp', '--dport', '8473:8474', '-j', 'DROP']);
    refused(
      await host.attemptWeir('cluster', 'encryption', 'on'),
      /no handshake with node2: allow UDP port 8474/,
    );
    await second.run(['iptables', '-F', 'INPUT']);
    await until('the change continues', async () => (await encryptionOf(host)).state === 'on');
    await closeConnection();
  },
);
