/** Tests the encryption between two hosts. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { expectAuthenticated, requireAuthentication } from './authenticated-port.ts';
import { ClusterLab } from './cluster-lab.ts';
import { addressOf } from './containers.ts';
import { capture, download, encryptionOf, importTalkImage, LARGE_BYTES } from './encrypted-lab.ts';
import { openConnection, SECRET, startServer } from './encrypted-lab.ts';
import { lab } from './lab-test.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

let cluster: ClusterLab;

const encrypted = lab(
  async () => {
    cluster = await ClusterLab.start('crypt1', 'crypt2');
    return cluster.hosts[0]!;
  },
  async () => {
    await Promise.all(cluster.hosts.map(importTalkImage));
    await Promise.all(cluster.hosts.map((_, index) => cluster.startAgent(index)));
    await createOnAll(cluster.hosts, 'shop', '--ipv6');
  },
);
after(() => cluster[Symbol.asyncDispose]());

encrypted.test(
  'a connection lasts while encryption is turned on, gets new keys and is turned off',
  async (host) => {
    const other = cluster.hosts[1]!;
    const db = await startServer(other, 'db');
    const db6 = await addressOf(other, 'db', 'shop', 6);
    const closeConnection = await openConnection(host, db);
    const isReadable = async (): Promise<boolean> => {
      const stop = await capture(host, 'host 192.168.80.2');
      for (const address of [db, db6]) {
        assert.equal(await host.docker('exec', 'talker', ...download(address)), String(LARGE_BYTES));
        assert.equal(await host.run(download(address)), String(LARGE_BYTES));
      }
      const packets = await stop();
      assert.ok(packets.length > LARGE_BYTES / 100, 'the capture has the downloads');
      return packets.includes(SECRET);
    };

    assert.deepEqual(await requireAuthentication(other), ['authentication']);
    await host.weir('cluster', 'encryption', 'on');
    await expectAuthenticated(host, db, true);
    assert.equal(await isReadable(), false);
    const mtu = (): Promise<string> => host.docker('exec', 'talker', 'cat', '/sys/class/net/eth0/mtu');
    await until('the running container has a smaller MTU', async () => (await mtu()) === '1392');
    await host.docker('exec', 'talker', 'ping', '-c', '1', '-W', '5', '-s', '3000', db);
    const before = await encryptionOf(host);
    await other.weir('cluster', 'encryption', 'rotate');
    const { state, hosts } = await encryptionOf(host);
    assert.equal(state, 'on');
    assert.equal(new Set([...before.hosts, ...hosts].map(({ publicKey }) => publicKey)).size, 4);

    const { code, stderr } = await host.attemptWeir('cluster', 'encryption', 'off');
    assert.equal(code, 0, stderr);
    assert.match(stderr, /denied where authentication is required \(rule 1\)/);
    await expectAuthenticated(host, db, false);
    await other.weir('policy', 'delete', '--all');
    assert.equal(await isReadable(), true);
    assert.doesNotMatch(await host.run(['sh', '-c', 'ip link; ls /var/lib/weir']), /weir-wg|wireguard/);
    await closeConnection();
  },
);
