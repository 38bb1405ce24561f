import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { silentLog } from '../../core/index.ts';
import { reservePort } from '../../core/port.test-support.ts';
import { eventually } from '../../core/wait.test-support.ts';
import { EtcdServer } from '../etcd-server.test-support.ts';
import { type EtcdMembership, openEtcdMembership, openEtcdStore, type Store } from '../index.ts';

async function start(
  t: TestContext,
  flags?: Record<string, string>,
): Promise<{ server: EtcdServer; members: EtcdMembership; store: Store }> {
  const server = await EtcdServer.start(flags);
  const members = await openEtcdMembership({ urls: [server.url] });
  const store = await openEtcdStore({ urls: [server.url], prefix: '/weir/', log: silentLog });
  t.after(async () => {
    members.close();
    await store.close();
    await server[Symbol.asyncDispose]();
  });
  return { server, members, store };
}

test('a member is added as a learner, can be removed even twice, and after its promotion votes and can move', async (t) => {
  const { server, members, store } = await start(t);
  const [first] = await members.list();
  const others = async () => (await members.list()).filter(({ id }) => id !== first!.id);
  const roleOf = async ({ directUrl }: EtcdServer) => (await members.stateOf(directUrl)).role;
  const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await reservePort()}`;
  const peerUrl = await freeUrl();
  await members.add(await freeUrl()); // etcd refuses the URL of a removed member within the same second
  const [removed] = await others();
  for (let times = 0; times < 2; times++) await members.remove(removed!.id);
  assert.deepEqual(await others(), []);

  await members.add(peerUrl);
  const { id } = (await others())[0]!;
  assert.deepEqual(await others(), [{ id, name: '', peerUrl, clientUrl: '', isLearner: true }]);
  await store.put('a', { n: 1 });
  await assert.rejects(members.promote(id), { code: 'STORE_UNREACHABLE', retryable: true });

  await using second = await EtcdServer.start({
    name: 'second',
    'listen-peer-urls': peerUrl,
    'initial-advertise-peer-urls': peerUrl,
    'initial-cluster': `default=${first!.peerUrl},second=${peerUrl}`,
    'initial-cluster-state': 'existing',
  });
  await eventually(async () => assert.equal(await roleOf(second), 'new'));
  await eventually(() => members.reclaim()); // a learner would refuse to shrink its database
  await eventually(async () => {
    if ((await others())[0]!.isLearner) await members.promote(id);
    assert.deepEqual([await roleOf(server), await roleOf(second)].toSorted(), ['follower', 'leader']);
  });

  const moved = await freeUrl();
  await members.update(id, moved);
  assert.equal((await others())[0]!.peerUrl, moved);

  await second.kill();
  await eventually(async () => assert.equal(await roleOf(server), 'alone'));
  assert.deepEqual(await members.copy('/weir/'), [{ key: '/weir/a', value: { n: 1 } }]);
});

test('a full database refuses writes until its history is deleted, and then is smaller', async (t) => {
  const { server, members, store } = await start(t, { 'quota-backend-bytes': '1000000' });
  assert.deepEqual((await members.alarms()).names, []);
  await eventually(() => assert.rejects(store.put('a', 'x'.repeat(200_000)), { code: 'STORE_WRITE' }));
  assert.deepEqual((await members.alarms()).names, ['NOSPACE']);
  assert.deepEqual((await members.stateOf(server.directUrl)).alarms, ['NOSPACE']);
  const bytes = async (): Promise<number> => (await members.stateOf(server.directUrl)).bytes;
  await eventually(async () => {
    await members.reclaim();
    assert.ok((await bytes()) < 400_000);
  });
  await members.reclaim(); // the history is deleted already
  assert.deepEqual((await members.alarms()).names, []);
  await store.put('a', 1);
  members.close();
  await assert.rejects(members.list(), { code: 'STORE_UNREACHABLE' });
});

test('new clients read from a member that is too distant to connect and answer in the time for a LAN', async (t) => {
  const { server, members, store } = await start(t);
  const open = (): Promise<EtcdMembership> => openEtcdMembership({ urls: [server.url] });
  const [second, third] = [await open(), await open()];
  t.after(() => [second, third].map((each) => each.close()));
  server.roundTripMs = 1_600;
  const [listed, ...others] = await Promise.all([
    members.list(),
    store.get('missing'),
    second.alarms().then(({ names }) => names),
    third.copy('/missing/'),
  ]);
  assert.deepEqual([listed.map(({ name }) => name), ...others], [['default'], undefined, [], []]);
});
