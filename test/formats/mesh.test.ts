/**
 * Today's agent opens what a host of cluster eu has stored for its mesh with us, which has the container api. etcd.json has
 * the shared keys, local.json the host's copies. The secret was made for this sample, and protects nothing. Never edit them.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { type api, silentLog } from '../../base/core/index.ts';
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

/** Writes a sample to a store, and closes it. */
async function fill(store: Store, name: string): Promise<void> {
  const text = readFileSync(join(CHECKOUT, 'test/formats/mesh-1', name), 'utf8');
  const entries = JSON.parse(text) as api.ClusterBackup['entries'];
  await store.apply(entries.map(({ key, value }) => ({ put: key, value })));
  await store.close();
}

test('the agent keeps a connected cluster and its container, although that cluster does not answer', async () => {
  await using etcd = await EtcdServer.start();
  await fill(
    await openEtcdStore({ urls: [etcd.url], prefix: '/weir/default/', log: silentLog }),
    'etcd.json',
  );
  // wireguard-go outlives the agent until its device is deleted, and has its socket in /run
  using _ = { [Symbol.dispose]: () => void spawnSync('ip', ['link', 'delete', 'weir-wgmesh']) };
  await using place = new Place();
  const state = join(place.folder, 'state');
  mkdirSync(state);
  await fill(await openEmbeddedStore({ file: join(state, 'store.json'), log: silentLog }), 'local.json');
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
});
