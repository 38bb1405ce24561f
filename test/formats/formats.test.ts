/**
 * Today's agent opens what the releases have stored, and refuses what a later one stores. Each folder is named after the
 * commit whose agent wrote its files on a Docker host; never edit them.
 *
 * store, store.journal: store.json and its journal, with network shop, containers web and client, and one rule.
 * In 9e541de7, a container denies an alias and a link of the container gitea instead.
 * etcd.json, backup: host "one" after `weir cluster init`, with network wide, container db and service data. The
 * secret keys under trust/ are left out.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'node:test';
import { type api, silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { EtcdServer } from '../../base/kvstore/etcd-server.test-support.ts';
import { openEtcdStore } from '../../base/kvstore/index.ts';
import { enterEmptyNamespace } from '../kernel/empty-namespace.ts';
import { call, Place } from '../kernel/place.ts';
import { until } from '../lab/run.ts';

await enterEmptyNamespace();
execFileSync('ip', ['link', 'set', 'lo', 'up']);
execFileSync('ip', ['address', 'add', '192.168.77.2/32', 'dev', 'lo']);

const HOST = { 'node-name': 'two', 'node-address': '192.168.77.2' };
const WAIT_MS = 120_000;
const INGRESS = [
  {
    fromEndpoints: [{ matchLabels: { app: 'client' } }],
    toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }],
  },
];

function fixture(path: string): URL {
  return new URL(`../../../test/formats/${path}`, import.meta.url);
}

function jsonOf(path: string): unknown {
  return JSON.parse(readFileSync(fixture(path), 'utf8'));
}

async function assertRule(place: Place): Promise<void> {
  const { rules } = await until(
    'the policy is there',
    async () => {
      const policy = await call<api.Policy>(place.api, '/v1/policy');
      return policy.revision === 2 && policy;
    },
    WAIT_MS,
  );
  assert.deepEqual(
    rules.map((rule) => rule['ingress']),
    [INGRESS],
  );
}

const STORES = [
  { release: 'e03ee06', subnet: '10.210.0.0/24', services: [] },
  { release: 'daf25aa', subnet: '10.210.1.0/24', services: ['front'] },
];

for (const { release, subnet, services } of STORES)
  test(`the agent opens the store of ${release}`, async () => {
    await using place = new Place();
    const state = join(place.folder, 'state');
    mkdirSync(state);
    copyFileSync(fixture(`${release}/store`), join(state, 'store.json'));
    copyFileSync(fixture(`${release}/store.journal`), join(state, 'store.json.journal'));
    assert.equal((await place.start()).isReady, true);
    await assertRule(place);
    const networks = await call<api.Network[]>(place.api, '/v1/networks');
    assert.deepEqual(
      networks.map(({ subnets }) => subnets),
      [[subnet]],
    );
    const { labels } = await call<api.Identity>(place.api, '/v1/identities/256');
    assert.deepEqual(labels, ['container:app=web', 'weir:network=shop']);
    const names = (await call<api.Service[]>(place.api, '/v1/services')).map(({ name }) => name);
    assert.deepEqual(
      names.filter((name) => name === 'front'),
      services,
    );
  });

test('the agent opens a store of 0.5.0 whose identities have the label weir:alias', async () => {
  await using place = new Place();
  const state = join(place.folder, 'state');
  mkdirSync(state);
  copyFileSync(fixture('9e541de7/store'), join(state, 'store.json'));
  copyFileSync(fixture('9e541de7/store.journal'), join(state, 'store.json.journal'));
  assert.equal((await place.start()).isReady, true);
  const { labels } = await call<api.Identity>(place.api, '/v1/identities/258');
  assert.deepEqual(labels, ['weir:alias=git.example', 'weir:alias=gitea', 'weir:network=shop']);
});

test('the agent joins the etcd keys of daf25aa, and stops when they get a newer format', async () => {
  await using etcd = await EtcdServer.start();
  const store = await openEtcdStore({ urls: [etcd.url], prefix: '/weir/default/', log: silentLog });
  await using _ = { [Symbol.asyncDispose]: () => store.close() };
  const keys = jsonOf('daf25aa/etcd.json') as api.ClusterBackup['entries'];
  await eventually(() => store.apply(keys.map(({ key, value }) => ({ put: key, value }))));
  await using place = new Place();
  const options = { ...HOST, kvstore: 'etcd', etcd: etcd.url };
  const { isReady, ended } = await place.start(options);
  assert.equal(isReady, true);
  await assertRule(place);
  const knowsHost = async (): Promise<boolean> =>
    (await call<api.Node[]>(place.api, '/v1/nodes')).some(({ name }) => name === 'one');
  await until('the other host is known', knowsHost, WAIT_MS);
  for (const { key, value } of keys) assert.deepEqual((await store.get(key))?.value, value, key);
  assert.deepEqual((await store.get('format'))?.value, { version: 1 });
  const backup = await call<api.ClusterBackup>(place.api, '/v1/cluster/backup');
  assert.deepEqual(backup, { version: 1, ...(jsonOf('daf25aa/backup') as api.ClusterBackup) });

  await store.put('format', { version: 2 });
  const { code, stderr } = await ended;
  assert.equal(code, 1);
  assert.match(stderr, /format version 2 is not supported, only 1/);
  await using newHost = new Place();
  assert.match(await newHost.refusal(options), /format version 2 is not supported, only 1 \(upgrade weir/);
});

test('the agent refuses a backup of a newer format, and restores that of daf25aa', async () => {
  await using place = new Place();
  await place.start(HOST);
  const path = '/v1/cluster/backup';
  const { code, message } = await call<api.Error>(place.api, path, { version: 2, other: [] });
  assert.equal(code, 'STORE_VERSION');
  assert.equal(message, 'read the backup: format version 2 is not supported, only 1');

  const backup = jsonOf('daf25aa/backup') as api.ClusterBackup;
  assert.ok((await call<api.JoinToken>(place.api, path, backup)).token);
  const restored = async (): Promise<api.ClusterBackup | false> => {
    const answer = await call<api.ClusterBackup>(place.api, path).catch(() => undefined);
    return answer?.entries !== undefined && answer;
  };
  try {
    assert.deepEqual(await until('the agent has restarted', restored, WAIT_MS), { version: 1, ...backup });
    await assertRule(place);
  } finally {
    await call(place.api, '/v1/cluster?force=true', undefined, 'DELETE'); // ends its etcd
  }
});
