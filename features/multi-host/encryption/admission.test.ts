import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { HOSTS } from '../../../cluster/index.ts';
import { exposureStatus } from '../cluster/encryption.ts';
import { admitAtStart, admitToEncryption } from './admission.ts';
import { OFF } from './setting.ts';
import { KEY, SharedSetting } from './shared-setting.ts';

const ON = { phase: 'on', step: 1, generations: [1] };
const [PUBLIC, PRIVATE] = ['203.0.113.1', '10.0.0.1'];
const UNENCRYPTED = {
  code: 'CLUSTER_UNENCRYPTED',
  message: /203\.0\.113\.1 is a public address/,
  hint: /weir\.yaml.*restart/,
};

async function clusterOf(addresses: readonly string[], setting?: object): Promise<Store> {
  const shared = memoryStore();
  for (const address of addresses) await shared.put(`${HOSTS}${address}/links`, { address });
  if (setting !== undefined) await shared.put(KEY, setting);
  return shared;
}

/** Admits a host, and resolves to the cluster's setting. */
async function admit(
  shared: Store,
  address: string,
  { isAllowed = false, hasWg = true } = {},
): Promise<unknown> {
  const config = { allowUnencrypted: isAllowed ? 'true' : 'false' } as const;
  await admitToEncryption(shared, { config, address }, async () => assert.ok(hasWg, 'wg is not installed'));
  return (await shared.get(KEY))?.value;
}

test('a new cluster encrypts from the start only if its first host has a public address', async () => {
  for (const address of [PUBLIC, '2001:db8::1', '2002:cb00:7101::1'])
    assert.deepEqual(await admit(memoryStore(), address), ON);
  for (const address of [PRIVATE, '100.64.0.1', 'fd00::1'])
    assert.equal(await admit(memoryStore(), address, { hasWg: false }), undefined);
  assert.equal(await admit(memoryStore(), PUBLIC, { isAllowed: true, hasWg: false }), undefined);
  assert.deepEqual(await admit(await clusterOf([], { ...OFF, step: 4 }), PUBLIC), { ...ON, step: 5 });
});

test('public hosts that start at once agree on one setting', async () => {
  const shared = memoryStore();
  assert.deepEqual(await Promise.all([admit(shared, PUBLIC), admit(shared, '203.0.113.2')]), [ON, ON]);
});

test('a host joins an unencrypted cluster only with consent if it or another host is public', async () => {
  for (const [member, newcomer] of [
    [PRIVATE, PUBLIC],
    [PUBLIC, PRIVATE],
  ] as const) {
    await assert.rejects(admit(await clusterOf([member]), newcomer), UNENCRYPTED);
    assert.equal(await admit(await clusterOf([member]), newcomer, { isAllowed: true }), undefined);
    assert.deepEqual(await admit(await clusterOf([member], ON), newcomer), ON);
  }
});

test('a host without WireGuard neither creates nor joins a cluster that encrypts', async () => {
  const refusal = { code: 'NO_WIREGUARD', message: /encrypts, but on this host wg is not installed$/ };
  const empty = memoryStore();
  await assert.rejects(admit(empty, PUBLIC, { hasWg: false }), refusal);
  assert.deepEqual(await empty.list(''), []);
  await assert.rejects(
    admit(await clusterOf([PUBLIC], ON), PRIVATE, { hasWg: false, isAllowed: true }),
    refusal,
  );
});

test("with the user's etcd, only the first start of a host is a join", async () => {
  const [shared, local] = [await clusterOf([PRIVATE]), memoryStore()];
  const setting = new SharedSetting({ shared, local });
  const config = { kvstore: 'etcd', allowUnencrypted: 'false' } as const;
  await assert.rejects(admitAtStart(shared, setting, { config, address: PUBLIC }), UNENCRYPTED);
  await setting.keepCopy(OFF);
  await admitAtStart(shared, setting, { config, address: PUBLIC });
});

test('status says that hosts talk in the clear on a public address, and warns unless that is allowed', () => {
  const status = (own: string, peer: string, allowUnencrypted: 'true' | 'false' = 'false', setting = OFF) =>
    exposureStatus(
      sketchOf<Parameters<typeof exposureStatus>[0]>({
        config: { nodeAddress: own, allowUnencrypted },
        encryption: { setting: { current: setting } },
        hosts: { peers: new Map([['b', { address: peer, publicKey: '' }]]) },
      }),
    );
  assert.match(status(PRIVATE, PUBLIC)!.message, /^off, although 203\.0\.113\.1 is a public address/);
  const states = [status(PRIVATE, PUBLIC), status(PUBLIC, PRIVATE), status(PUBLIC, PRIVATE, 'true')];
  assert.deepEqual(
    states.map((each) => each?.state),
    ['warning', 'warning', 'ok'],
  );
  assert.equal(status(PRIVATE, '10.0.0.2'), undefined);
  assert.equal(status(PUBLIC, PUBLIC, 'false', { ...ON, phase: 'on' }), undefined);
});
