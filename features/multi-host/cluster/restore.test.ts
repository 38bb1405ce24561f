import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { type api, KeyedLock, monotonicClock, silentLog } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
// past the index: the commands open etcd themselves, so the test replaces the methods of its client.
import { EtcdMembership } from '../../../base/kvstore/etcd/membership.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { createAuthority } from '../../../cluster/certificates/authority.ts';
import { decodeToken, keyPrefix } from '../../../cluster/index.ts';
import { requireToken } from '../../../cluster/managed/admission.ts';
import { PENDING_KEY } from '../../../network/index.ts';
import { ClusterCommands } from './commands.ts';
import { mockEtcd } from './etcd.test-support.ts';
import type { Sources } from './sources.ts';

const authority = await createAuthority('shop');
const URLS = ['https://etcd.invalid:2379'];
const BACKUP: api.ClusterBackup = {
  version: 1,
  cluster: 'shop',
  entries: [{ key: 'policy/rules', value: 'saved' }],
};

/** Returns a host without a cluster, whose etcd is `shared`. */
function newHost(context: TestContext, change: object = {}) {
  const [shared, steps] = [memoryStore(), [] as string[]];
  const world = { refusal: undefined as string | undefined, failure: undefined as string | undefined };
  context.mock.timers.enable({ apis: ['setTimeout'] });
  mockEtcd(context, shared, () => void steps.push('close'));
  const managed = {
    commands: new KeyedLock(),
    ownPair: () => ({ ...authority, authority: authority.certificate }),
    init: async (cluster: string, { address }: { address: string }) => {
      Object.assign(managed, { membership: { cluster, address, urls: URLS } });
      return authority;
    },
    leave: async () => void steps.push('leave'),
  };
  const sources = sketchOf<Sources>({
    managed,
    config: { nodeName: 'a', nodeAddress: '10.0.2.1', clusterName: 'weir' },
    datapath: { hosts: { interfaceOf: () => ({ name: 'eth0' }) } },
    store: memoryStore(),
    log: silentLog,
    restart: () => void steps.push('restart'),
    policy: {
      initialize: async (store) =>
        void steps.push(`policy ${String((await store.get('policy/rules'))?.value)}`),
    },
    membershipHooks: {
      guards: [{}, { checkRestore: () => assert.ok(!world.refusal, world.refusal) }],
      data: [{ share: async () => (assert.ok(!world.failure, world.failure), void steps.push('share')) }],
    },
    ...change,
  });
  const stepsSoFar = (): string[] => (context.mock.timers.tick(1_000), steps);
  return { commands: new ClusterCommands(sources), sources, world, shared, stepsSoFar };
}

test("a restore creates the backup's cluster, with its entries before this host's own, and restarts the agent", async (context) => {
  const { commands, shared, stepsSoFar } = newHost(context);
  const { token } = await commands.init({ backup: BACKUP });
  assert.equal(decodeToken(token).cluster, 'shop');
  assert.deepEqual(stepsSoFar(), ['policy saved', 'share', 'close', 'restart']);
  assert.ok((await shared.list('')).some(({ value }) => JSON.stringify(value).includes('"name":"a"')));
});

test('a host with a public address creates no cluster if it cannot encrypt', async (context) => {
  context.mock.method(Netlink, 'open', () => assert.fail('netlink is not available'));
  const { commands, stepsSoFar } = newHost(context, {
    config: { nodeName: 'a', nodeAddress: '203.0.113.1' },
  });
  await assert.rejects(commands.init({ backup: BACKUP }), { code: 'NO_WIREGUARD' });
  assert.deepEqual(stepsSoFar(), ['leave', 'close']);
});

test('a restore that would lock the user out needs force, and a new cluster does not', async (context) => {
  const { commands, world, stepsSoFar } = newHost(context);
  world.refusal = 'it would end SSH';
  await assert.rejects(commands.init({ backup: BACKUP }), /it would end SSH/);
  assert.deepEqual(stepsSoFar(), []);
  await commands.init({ backup: BACKUP, force: true });
  assert.equal(decodeToken((await commands.init({})).token).cluster, 'weir');
});

test('a restore that fails leaves no cluster behind', async (context) => {
  const { commands, world, stepsSoFar } = newHost(context);
  world.failure = 'the disk is full';
  await assert.rejects(commands.init({ backup: BACKUP }), /the disk is full/);
  assert.deepEqual(stepsSoFar(), ['policy saved', 'leave', 'close']);
});

test('a host in a cluster refuses a restore, and an init with another name or address', async (context) => {
  const membership = { cluster: 'weir', address: '10.0.2.1' };
  const { commands } = newHost(context, {
    cluster: { name: 'weir' },
    managed: { commands: new KeyedLock(), membership },
  });
  await assert.rejects(commands.init({ backup: BACKUP }), { code: 'CLUSTER_EXISTS', hint: /--replace-all/ });
  await assert.rejects(commands.init({ address: '10.0.2.2' }), {
    code: 'CLUSTER_EXISTS',
    hint: /^leave it/,
  });
  membership.cluster = 'shop';
  await assert.rejects(commands.init({}), { code: 'CLUSTER_EXISTS' });
});

test('a backup has the configuration, but no secrets and no pending rollback', async (context) => {
  const access = { cluster: 'shop', urls: ['http://etcd.invalid:2379'] };
  const kept = ['mesh/self', 'networks/a', 'policy/rules'];
  const keys = [...kept, PENDING_KEY, 'mesh/peers/us', 'mesh/tokens/a', 'trust/authority', 'nodes/a'];
  context.mock.method(EtcdMembership.prototype, 'copy', async (prefix: string) =>
    keys
      .map((key) => ({ key: keyPrefix(access) + key, value: 1 }))
      .filter(({ key }) => key.startsWith(prefix)),
  );
  const close = context.mock.method(EtcdMembership.prototype, 'close');
  const { cluster, entries } = await newHost(context, {
    cluster: { name: 'shop', access },
  }).commands.backUp();
  assert.deepEqual([cluster, entries.map(({ key }) => key)], ['shop', kept]);
  assert.equal(close.mock.callCount(), 1);
});

test('a host without a managed cluster cannot recover one', async (context) => {
  await assert.rejects(newHost(context).commands.recover({}), { code: 'CLUSTER_NOT_MANAGED' });
});

test('a repeated init changes nothing, and its token names the hosts that stay; only a rotation ends earlier tokens', async (context) => {
  const [created, urls] = [newHost(context), ['https://10.0.2.2:2379']];
  await created.commands.init({});
  const store = created.shared;
  const nodes = [
    { address: '10.0.2.3' },
    { address: '10.0.2.4', isTemporary: true as const },
    { address: '' },
  ];
  const commands = new ClusterCommands(
    sketchOf<Sources>({
      config: { clusterName: 'weir' },
      managed: { commands: new KeyedLock(), membership: { cluster: 'weir', address: '10.0.2.1' } },
      cluster: { store, urls, nodes: { list: () => nodes } },
    }),
  );
  const { token, isUnchanged } = await commands.init({});
  const { hosts, secret } = decodeToken(token);
  assert.deepEqual([isUnchanged, hosts], [true, ['10.0.2.1:2481', '10.0.2.2:2481', '10.0.2.3:2481']]);
  await commands.token({ rotate: false });
  await requireToken(store, secret);
  await commands.token({ rotate: true });
  await assert.rejects(requireToken(store, secret), { code: 'JOIN_REFUSED' });
});

test('a host in a cluster confirms a join with its token, refuses another, and lets one wait while it leaves', async (context) => {
  const { token } = await newHost(context).commands.init({});
  const joinWith = (state: { isLeaving?: true; belongsTo: () => boolean }) =>
    new ClusterCommands(
      sketchOf<Sources>({
        managed: { commands: new KeyedLock(), membership: { cluster: 'weir' }, ...state },
        cluster: { name: 'weir', store: { isConnected: true } },
      }),
    ).join({ token });
  assert.equal((await joinWith({ belongsTo: () => true })).isUnchanged, true);
  await assert.rejects(joinWith({ belongsTo: () => false }), { code: 'CLUSTER_EXISTS' });
  await assert.rejects(joinWith({ belongsTo: () => true, isLeaving: true }), { code: 'JOIN_PENDING' });
});

test("a recovery changes nothing while etcd works, and otherwise starts with the surviving member's entries", async (context) => {
  const [access, etcd] = [{ cluster: 'shop', urls: ['http://etcd.invalid:2379'] }, { works: true }];
  const { commands, sources, shared, stepsSoFar } = newHost(context, {
    cluster: { name: 'shop', access, store: { probe: async () => assert.ok(etcd.works) } },
    hosts: { peers: new Map() },
    networks: { list: () => [] },
  });
  Object.assign(sources.managed, {
    membership: { cluster: 'shop' },
    replace: (create: () => unknown) => create(),
  });
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => (now += 60_000));
  context.mock.method(EtcdMembership.prototype, 'copy', async (prefix: string) =>
    prefix.endsWith('networks/') ? [{ key: `${prefix}app`, value: 'survived' }] : [],
  );
  await assert.rejects(commands.recover({}), { code: 'CLUSTER_WORKS' });
  assert.deepEqual(stepsSoFar(), []);
  etcd.works = false;
  assert.equal(decodeToken((await commands.recover({})).token).cluster, 'shop');
  assert.deepEqual([(await shared.get('networks/app'))?.value, stepsSoFar().at(-1)], ['survived', 'restart']);
});

test("an init does not take a cluster on the user's own etcd for one that it has created", async (context) => {
  await assert.rejects(newHost(context, { cluster: { name: 'weir' } }).commands.init({}), {
    code: 'CLUSTER_EXISTS',
  });
});
