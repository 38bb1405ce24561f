import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { type api, HostError, monotonicClock, silentLog, UserError } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
// past the index: the command opens etcd itself.
import { EtcdStore } from '../../../base/kvstore/etcd/etcd-store.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
// past the index: only the cluster's own code creates an authority.
import { createAuthority } from '../../../cluster/certificates/authority.ts';
import { readReservations, SILENT, TEMPORARY } from '../../../cluster/index.ts';
import { mockEtcd } from './etcd.test-support.ts';
import { confirmMembership, joinCluster } from './join.ts';
import type { Sources } from './sources.ts';

const TOKEN = { cluster: 'shop', hosts: [], authority: 'a', secret: 's' };
const membership = { cluster: 'shop', address: '10.0.2.2' };

const authority = await createAuthority('shop');

/** Returns the host `b`, which the cluster admits. `world.refusal` is what its guard throws. */
function newcomer(context: TestContext) {
  const [shared, local, steps] = [memoryStore(), memoryStore(), [] as string[]];
  const world = { refusal: undefined as Error | undefined, asked: {} };
  const step = (name: string) => async (): Promise<undefined> => void steps.push(name);
  mockEtcd(context, shared, () => void steps.push('close'));
  const parts = sketchOf<Sources>({
    config: { nodeName: 'b', nodeAddress: membership.address, join: [], noMdns: 'true' },
    datapath: { hosts: { interfaceOf: () => ({ name: 'eth0' }) } },
    store: local,
    log: silentLog,
    networks: { list: () => [] },
    policy: { countReplaced: async () => 3 },
    membershipHooks: {
      guards: [{ checkJoin: () => (world.refusal ? Promise.reject(world.refusal) : step('guard')()) }],
      data: [{ requireJoinable: step('check data'), share: step('share data') }],
    },
    managed: {
      find: async () => ({}),
      apply: async (_contact, _address, asked = {}) => {
        world.asked = asked;
        const temporarySeconds = asked.temporarySeconds || undefined;
        return {
          membership: { ...membership, node: 'b', urls: ['https://etcd.invalid:2379'], temporarySeconds },
          files: { ...authority, authority: authority.certificate },
        };
      },
      enter: step('enter'),
    },
  });
  const join = (request: Partial<api.JoinRequest> & { isReturn?: boolean } = {}, lasting?: object) =>
    joinCluster(
      parts,
      { token: 'kept', skipCheck: true, ...request },
      { ...TOKEN, ...(lasting && { lasting }) },
    );
  const mayReturn = async (): Promise<boolean> => JSON.stringify(await local.list('')).includes('"kept"');
  return { shared, steps, world, join, mayReturn };
}

function member(isConnected: boolean, isEvicted: boolean): Sources {
  const managed = { membership, wasEvicted: async () => isEvicted };
  return sketchOf<Sources>({ managed, cluster: { store: { isConnected } } });
}

test('a repeated join succeeds, also without etcd, unless it asks for another state or the host was evicted', async () => {
  const [request, same] = [{ token: '' }, { name: 'shop', address: '10.0.2.2', isUnchanged: true }];
  for (const isConnected of [true, false])
    assert.deepEqual(await confirmMembership(member(isConnected, false), request, TOKEN), same);
  await assert.rejects(confirmMembership(member(false, true), request, TOKEN), { code: 'JOIN_PENDING' });
  for (const other of [{ address: '10.0.2.3' }, { temporarySeconds: 60 }])
    await assert.rejects(confirmMembership(member(true, false), { ...request, ...other }, TOKEN), {
      code: 'CLUSTER_EXISTS',
      message: /at 10.0.2.2 and permanent$/,
    });
});

test('only a lasting token makes a join wait for a cluster that does not answer, and none for a refusal', async () => {
  const attempt = (failure: Error, lasting?: object): Promise<unknown> => {
    const parts = sketchOf<Sources>({
      config: { join: [], noMdns: 'true' },
      managed: { find: () => Promise.reject(failure) },
    });
    return joinCluster(parts, { token: '' }, { ...TOKEN, ...(lasting && { lasting }) });
  };
  const silent = new HostError('CLUSTER_UNREACHABLE', 'no host answers');
  await assert.rejects(attempt(silent), { code: 'CLUSTER_UNREACHABLE' });
  await assert.rejects(attempt(silent, {}), { code: 'JOIN_PENDING' });
  await assert.rejects(attempt(new UserError('JOIN_REFUSED', 'the token is not valid'), {}), {
    code: 'JOIN_REFUSED',
  });
});

test('a host stores its membership only after its checks and its data, and ends the marks of its former self', async (context) => {
  const { shared, steps, join } = newcomer(context);
  for (const prefix of [TEMPORARY, SILENT]) await shared.put(`${prefix}b`, {});
  assert.deepEqual(await join(), { name: 'shop', address: '10.0.2.2', replacedRules: 3 });
  assert.deepEqual(steps, ['guard', 'check data', 'share data', 'close', 'enter']);
  assert.deepEqual([await shared.list(TEMPORARY), await shared.list(SILENT)], [[], []]);
});

test("a guard's refusal reaches the user and writes nothing, unless the join is forced", async (context) => {
  const { shared, steps, world, join } = newcomer(context);
  world.refusal = new Error('no answer');
  await assert.rejects(join(), { code: 'CLUSTER_UNREACHABLE' });
  world.refusal = new HostError('STORE_VERSION', 'a later release has written it');
  await assert.rejects(join({}, {}), { code: 'STORE_VERSION' });
  world.refusal = new UserError('HOST_LOCKOUT', 'SSH would be cut');
  await assert.rejects(join(), { code: 'HOST_LOCKOUT' });
  assert.deepEqual([steps.splice(0), await shared.list('')], [['close', 'close', 'close'], []]);
  await join({ force: true });
  assert.equal(steps.at(-1), 'enter');
});

test('a join replaces a host of its name on request or with a lasting token, but never when it returns by itself', async (context) => {
  const { world, join } = newcomer(context);
  for (const [request, lasting, replaces] of [
    [{}, undefined, false],
    [{ replace: true }, undefined, true],
    [{}, {}, true],
    [{ isReturn: true }, {}, false],
  ] as const) {
    await join(request, lasting);
    assert.deepEqual(world.asked, { replaces, isReturn: 'isReturn' in request, temporarySeconds: 0 });
  }
});

test('only a temporary host with a lasting token keeps that token for its return', async (context) => {
  const { shared, join, mayReturn } = newcomer(context);
  await join({}, { temporarySeconds: 60 });
  assert.deepEqual([await mayReturn(), (await shared.get(`${TEMPORARY}b`))?.value], [true, { seconds: 60 }]);
  await join({ temporarySeconds: 60 });
  assert.equal(await mayReturn(), false);
  await join({}, {});
  assert.equal(await mayReturn(), false);
});

test('a host that joins a recovered cluster gets the addresses that were reserved for its name', async (context) => {
  const [{ shared, join }, copies] = [newcomer(context), memoryStore()];
  await copies.put('cluster/containers/b/10.210.1.2', {});
  const [[key, reserved] = ['']] = await readReservations(copies, ['10.210.0.0/16']);
  await shared.put(key, reserved);
  await join();
  assert.notDeepEqual((await shared.get(key))?.value, reserved);
});

test("an error of the data that is no guard's refusal is reported as an unreachable cluster", async (context) => {
  const { world, join } = newcomer(context);
  for (world.refusal of [new UserError('BAD_CIDR', 'no range'), new HostError('HOST_LOCKOUT', 'no answer')])
    await assert.rejects(join(), { code: 'CLUSTER_UNREACHABLE' });
});

test('a failed join advises opening a port only if etcd has never answered', async (context) => {
  const { shared, world, join } = newcomer(context);
  world.refusal = new Error('no answer');
  await assert.rejects(join(), { hint: /^it has answered at first: .* join again$/ });
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => (now += 10_000));
  shared.get = () => Promise.reject(new Error('no answer'));
  await assert.rejects(join(), { hint: /must reach https:..etcd.invalid:2379: open the TCP port/ });
});

test('a host that is far from etcd repeats a failed request for longer', async (context) => {
  const { shared, steps, join } = newcomer(context);
  let [now, roundTripMs] = [0, 0];
  context.mock.method(monotonicClock, 'now', () => now);
  context.mock.getter(EtcdStore.prototype, 'roundTripMs', () => roundTripMs);
  const { get } = shared;
  // The first request after the checks fails after six seconds.
  shared.get = async (key) => {
    if (steps.at(-1) !== 'check data') return get(key);
    steps.push('failure');
    now += 6000;
    throw new Error('no answer');
  };
  await assert.rejects(join(), { code: 'CLUSTER_UNREACHABLE' });
  roundTripMs = 600;
  await join();
  assert.equal(steps.at(-1), 'enter');
});

test('a temporary host says so when it refuses a join with another time', async () => {
  const sources = sketchOf<Sources>({ managed: { membership: { ...membership, temporarySeconds: 60 } } });
  await assert.rejects(
    confirmMembership(sources, { token: '', temporarySeconds: 90 }, TOKEN),
    /temporary for 60 s$/,
  );
});

test('a host does not join an unencrypted cluster with a public host, even by force, but may return to it', async (context) => {
  const { shared, steps, join } = newcomer(context);
  await shared.put('hosts/a/links', { address: '203.0.113.1' });
  for (const lasting of [undefined, {}])
    await assert.rejects(join({ force: true }, lasting), { code: 'CLUSTER_UNENCRYPTED' });
  assert.ok(!steps.includes('enter'));
  await join({ isReturn: true });
  assert.ok(steps.includes('enter'));
});
