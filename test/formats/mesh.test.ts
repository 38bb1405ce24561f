/**
 * Today's agent opens what a host of cluster eu has stored for its mesh with us, which has the container api. etcd.json has
 * the shared keys, local.json the host's copies. The secret was made for this sample, and protects nothing. Never edit them.
 *
 * The same agent gets the backup and the WireGuard key of an encrypted cluster of 0.3.0 (c8f1c6d2), and the key with which
 * 0.4.0 (a89f8675) notes that a recovery has ended the connection with cluster asia.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { type api, silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { EtcdServer } from '../../base/kvstore/etcd-server.test-support.ts';
import { openEmbeddedStore, openEtcdStore, type Store } from '../../base/kvstore/index.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { CHECKOUT } from '../lab/host.ts';
import { until } from '../lab/run.ts';

await enterEmptyNamespace();
execFileSync('ip', ['link', 'set', 'lo', 'up']);
execFileSync('ip', ['address', 'add', '192.168.81.1/32', 'dev', 'lo']);

const WAIT_MS = 120_000;

const SAMPLES = join(CHECKOUT, 'test/formats');

/** Writes samples to a store, and closes it. Each is a list of entries, or a backup. */
async function fill(store: Store, ...names: string[]): Promise<void> {
  const entries = names.flatMap((name) => {
    const sample: api.ClusterBackup | api.ClusterBackup['entries'] = JSON.parse(
      readFileSync(join(SAMPLES, name), 'utf8'),
    );
    return Array.isArray(sample) ? sample : sample.entries;
  });
  await store.apply(entries.map(({ key, value }) => ({ put: key, value })));
  await store.close();
}

test("the agent keeps a connected cluster and its container, although that cluster does not answer, and its own cluster's encryption and ranges", async () => {
  await using etcd = await EtcdServer.start();
  await fill(
    await openEtcdStore({ urls: [etcd.url], prefix: '/weir/default/', log: silentLog }),
    'mesh-1/etcd.json',
    'c8f1c6d2/backup',
    'a89f8675/etcd.json',
  );
  // wireguard-go outlives the agent until its device is deleted, and has its socket in /run
  using _ = {
    [Symbol.dispose]: () => {
      for (const device of ['weir-wgmesh', 'weir-wg1']) spawnSync('ip', ['link', 'delete', device]);
    },
  };
  await using place = new Place();
  const state = join(place.folder, 'state');
  cpSync(join(SAMPLES, 'c8f1c6d2/wireguard'), join(state, 'wireguard'), { recursive: true });
  await fill(
    await openEmbeddedStore({ file: join(state, 'store.json'), log: silentLog }),
    'mesh-1/local.json',
  );
  const options = { 'node-name': 'node1', 'node-address': '192.168.81.1', kvstore: 'etcd', etcd: etcd.url };
  assert.equal((await place.start(options, { change: 'mount -t tmpfs tmpfs /run' })).isReady, true);

  const clusters = async (): Promise<api.MeshCluster[]> =>
    (await call<api.MeshStatus>(place.api, '/v1/mesh')).clusters;
  await until(
    'etcd has answered',
    async () => !JSON.stringify(await clusters()).includes('etcd of cluster'),
    WAIT_MS,
  );
  assert.deepEqual(
    (await clusters()).map(({ name, cidr, hosts, containers }) => ({ name, cidr, hosts, containers })),
    [{ name: 'us', cidr: '10.222.0.0/16', hosts: 1, containers: 1 }],
  );
  const { labels } = await call<api.Identity>(place.api, `/v1/identities/${2 ** 25 + 14_936_602}`);
  assert.deepEqual(labels, ['container:app=api', 'weir:cluster=us', 'weir:network=shop']);

  await eventually(async () => {
    const { components } = await call<api.Status>(place.api, '/v1/status');
    assert.match(
      JSON.stringify(components['mesh']),
      /connection with cluster asia has ended with a recovery/,
    );
    const encryption = await call<api.Encryption>(place.api, '/v1/cluster/encryption');
    assert.deepEqual(
      [encryption.state, encryption.hosts.map(({ publicKey }) => publicKey)],
      ['on', ['MFJV5ei4A1jyJIPVclA09fSp2V81DEtn6ins4wgayFs=']],
    );
    const ranges = await call<api.FloatingRange[]>(place.api, '/v1/floating/ranges');
    assert.deepEqual(
      ranges.map(({ name }) => name),
      ['edge', 'lan'],
    );
  });
});
