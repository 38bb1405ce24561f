import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { MESH_KEYS, Link } from '../../cluster/index.ts';
import { LAST_MESH_INDEX } from '../../base/identity/index.ts';
import { meshStatus } from './feature.ts';
import { nextIndex } from './indexes.ts';
import { dial } from './link.ts';
import type { PeerState } from './peer-view.ts';
import { type Site, startSite } from './site.test-support.ts';
import { decodeToken, encodeToken } from './token.ts';

const [EU, US, ASIA] = ['10.221.0.0/16', '10.222.0.0/16', '10.223.0.0/16'];

function pair(context: TestContext): Promise<[Site, Site]> {
  return Promise.all([startSite(context, 'eu', EU), startSite(context, 'us', US)]);
}

async function connect(caller: Site, inviter: Site): Promise<boolean> {
  return (await caller.toward(inviter).connect(await inviter.token())).isNew;
}

/** Asserts that a connection is refused, and that no key of the mesh changes on either side. */
async function refuses(caller: Site, inviter: Site, expected: object, given?: string): Promise<void> {
  const token = given ?? (await inviter.token());
  const keys = (): Promise<unknown> => Promise.all([caller, inviter].map(({ store }) => store.list('mesh/')));
  const before = await keys();
  await assert.rejects(caller.toward(inviter).connect(token), expected);
  assert.deepEqual(await keys(), before);
}

test('connect gives both clusters a record with a new secret', async (context) => {
  const [eu, us] = await pair(context);
  const token = await eu.token();
  await us.toward(eu).connect(token);
  const { secret, ...record } = us.settings.peers.get('eu')!;
  assert.deepEqual(record, { name: 'eu', cidr: EU, index: 1, addresses: ['127.0.0.1'] });
  assert.notEqual(secret, decodeToken(token).secret);
  const addresses = ['127.0.0.2', '127.0.0.1'];
  assert.deepEqual(eu.settings.peers.get('us'), { name: 'us', cidr: US, index: 1, secret, addresses });
});

test('the same connect twice at once connects once', async (context) => {
  const [eu, us] = await pair(context);
  const results = await Promise.all([connect(us, eu), connect(us, eu)]);
  assert.deepEqual(
    results.toSorted((a, b) => Number(a) - Number(b)),
    [false, true],
  );
  assert.equal(await connect(eu, us), false);
  assert.equal(eu.settings.peers.get('us')?.secret, us.settings.peers.get('eu')?.secret);
});

test('of three callers at once, overlapping ones do not both connect, and the others get two indexes', async (context) => {
  const [eu, us] = await pair(context);
  const callers = [us, await startSite(context, 'twin', US), await startSite(context, 'asia', ASIA)];
  const results = await Promise.allSettled(callers.map((caller) => connect(caller, eu)));
  const reasons = results.flatMap((result) => (result.status === 'rejected' ? result.reason.code : []));
  assert.deepEqual(reasons, ['MESH_OVERLAP']);
  assert.deepEqual(
    [...eu.settings.peers.values()].map(({ index }) => index).toSorted((a, b) => a - b),
    [1, 2],
  );
});

test('indexes go round, skip those in use, and end when all are in use', () => {
  const peers = (...indexes: number[]) =>
    indexes.map((index) => ({ name: '', cidr: '', secret: '', addresses: [], index }));
  const self = (lastIndex: number) => ({ name: 'eu', cidr: EU, lastIndex });
  assert.equal(nextIndex({ self: self(5), peers: [] }), 6);
  assert.equal(nextIndex({ self: self(LAST_MESH_INDEX), peers: peers(1, 2) }), 3);
  const all = Array.from({ length: LAST_MESH_INDEX }, (_, at) => at + 1);
  assert.throws(() => nextIndex({ self: self(1), peers: peers(...all) }), { code: 'MESH_FULL' });
});

test('equal names and overlapping ranges are refused', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  await refuses(await startSite(context, 'EU', US), eu, { code: 'MESH_NAME', message: /both clusters/ });
  await refuses(await startSite(context, 'us', '10.221.128.0/20'), eu, {
    code: 'MESH_OVERLAP',
    hint: /weir mesh init/,
  });
});

test('a peer is never replaced by another cluster with its name and range', async (context) => {
  const [eu, us] = await pair(context);
  await connect(us, eu);
  const other = await startSite(context, 'us', US);
  await refuses(other, eu, { code: 'MESH_NAME', hint: /weir mesh disconnect us` in cluster eu/ });
  await refuses(eu, other, { code: 'MESH_NAME', hint: /weir mesh disconnect us` in cluster eu/ });
});

test('a host of either cluster with an overlap or no WireGuard prevents the connection', async (context) => {
  const [eu, us] = await pair(context);
  const answers = [
    [{ overlap: { cluster: 'x', range: US, used: 'route 10.0.0.0/8' } }, 'MESH_OVERLAP'],
    [{ noWireguard: 'no module' }, 'NO_WIREGUARD'],
  ] as const;
  for (const site of [eu, us]) {
    for (const [answer, code] of answers) {
      site.others.set('two', () => answer);
      await refuses(us, eu, { code, message: new RegExp(`host two of cluster ${site.settings.self?.name}`) });
    }
    site.others.clear();
  }
});

test('a host that does not answer is reported, and does not prevent the connection', async (context) => {
  const [eu, us] = await pair(context);
  us.others.set('two', () => assert.fail('no answer'));
  assert.deepEqual((await us.toward(eu).connect(await eu.token())).unchecked, ['two']);
});

test('own, wrong, expired and rotated tokens are refused', async (context) => {
  const [eu, us] = await pair(context);
  const token = decodeToken(await eu.token());
  const invalid = (message: RegExp): object => ({ code: 'TOKEN_INVALID', message });
  await refuses(eu, eu, invalid(/from this cluster/));
  await refuses(us, eu, invalid(/does not accept/), encodeToken({ ...token, secret: 'wrong' }));
  await refuses(us, eu, invalid(/expired .* clock/), encodeToken({ ...token, secret: 'gone', expires: 1 }));
  await eu.commands.token({ rotate: true });
  await refuses(us, eu, invalid(/does not accept/), encodeToken(token));
});

test('a valid token works on a host whose clock is past its end', async (context) => {
  const [eu, us] = await pair(context);
  const token = encodeToken({ ...decodeToken(await eu.token()), expires: 1 });
  assert.equal((await us.toward(eu).connect(token)).isNew, true);
});

test('the cluster that has made a token refuses it after its time, and deletes it', async (context) => {
  const [eu, us] = await pair(context);
  const token = decodeToken(await eu.token());
  const key = MESH_KEYS.tokens + token.id;
  await eu.store.put(key, { secret: token.secret, expires: 1 });
  await refuses(us, eu, { code: 'TOKEN_INVALID' }, encodeToken(token));
  await connect(us, eu);
  assert.equal(await eu.store.get(key), undefined);
});

test('a closed port is refused with both remedies', async (context) => {
  const [eu, us] = await pair(context);
  const expected = { code: 'MESH_UNREACHABLE', message: /127.0.0.1 refuses/, hint: /one direction/ };
  await refuses(us, { ...eu, port: 0 }, expected);
});

test('a caller that leaves before it has stored the peer is removed again', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const { id: name, secret } = decodeToken(await eu.token());
  const link = await dial({ address: '127.0.0.1', port: eu.port }, { kind: 'token', name }, secret);
  assert.ok(link instanceof Link);
  link.send({ version: 1, name: 'us', cidr: US, addresses: ['192.0.2.1', 7, 'text'] });
  await until('eu has the peer', () => eu.settings.peers.has('us'));
  assert.deepEqual(eu.settings.peers.get('us')?.addresses, ['192.0.2.1', '127.0.0.1']);
  link.close();
  await until('eu has no peer', () => eu.settings.peers.size === 0);
});

test('a caller with an invalid name, range or version gets a refusal', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const { id: name, secret } = decodeToken(await eu.token());
  const valid = { version: 1, name: 'us', cidr: US };
  for (const hello of [
    { ...valid, name: 'a/b' },
    { ...valid, cidr: '0.0.0.0/0' },
    { ...valid, cidr: 1 },
    [],
  ]) {
    const link = await dial({ address: '127.0.0.1', port: eu.port }, { kind: 'token', name }, secret);
    assert.ok(link instanceof Link);
    link.send(hello);
    for await (const answer of link.messages(60_000))
      assert.deepEqual(Object.keys(answer as object), ['refusal']);
  }
  assert.deepEqual(await eu.store.list(MESH_KEYS.peers), []);
});

test('init folds upper case, and refuses bad names and ranges', async (context) => {
  const { commands, settings } = await startSite(context);
  await assert.rejects(commands.token({ rotate: false }), { code: 'MESH_NOT_FOUND' });
  for (const name of ['eu.west', '-eu', '*', 'a'.repeat(64)])
    await assert.rejects(commands.init({ name, cidr: EU }), { code: 'MESH_NAME' });
  for (const cidr of ['fd00::/48', '10.221.0.0/25', '8.8.0.0/16', '10.0.0.0/7'])
    await assert.rejects(commands.init({ name: 'eu', cidr }), { code: 'MESH_RANGE' });
  await commands.init({ name: 'EU', cidr: EU });
  assert.deepEqual(settings.self, { name: 'eu', cidr: EU });
});

test('init replaces name and range only without peers and mesh networks', async (context) => {
  const [eu, us] = await pair(context);
  const [earlier, asia] = [await eu.token(), { name: 'asia', cidr: ASIA }];
  await connect(us, eu);
  assert.equal((await eu.commands.init({ name: 'eu', cidr: EU })).name, 'eu');
  await assert.rejects(eu.commands.init(asia), { code: 'MESH_IN_USE', hint: /disconnect us/ });
  assert.equal((await eu.commands.disconnect('US')).isMutual, false);
  await assert.rejects(eu.commands.disconnect('us'), { code: 'MESH_PEER_NOT_FOUND' });
  eu.meshNetworks.push('shop');
  await assert.rejects(eu.commands.init(asia), { code: 'MESH_IN_USE', hint: /delete shop/ });
  eu.meshNetworks.pop();
  await eu.commands.init(asia);
  assert.deepEqual(eu.settings.self, { ...asia, lastIndex: 1 });
  assert.equal(eu.settings.get(MESH_KEYS.tokens + decodeToken(earlier).id), undefined);
});

for (const remedy of ['connected again', 'disconnected'])
  test(`the status warns about a peer that a recovery has lost, until it is ${remedy}`, async (context) => {
    const [eu, us] = await pair(context);
    await eu.store.put(`${MESH_KEYS.lost}us`, { cidr: US });
    await until('the host knows it', () => eu.settings.lost.length > 0);
    const { state, message } = meshStatus(eu.settings.self, [], eu.settings.lost)!;
    assert.equal(state, 'warning');
    assert.match(message, /cluster us .*`weir mesh disconnect eu` there/);
    if (remedy === 'disconnected') await eu.toward(us).disconnect('us');
    else await connect(us, eu);
    await until('the warning ends', () => eu.settings.lost.length === 0);
  });

test('a new token leaves the earlier ones valid, and needs an address of this cluster', async (context) => {
  const [eu, us] = await pair(context);
  const earlier = await eu.token();
  await eu.token();
  await assert.rejects(eu.toward(us, { addresses: () => [] }).token({ rotate: true }), {
    code: 'MESH_UNREACHABLE',
  });
  assert.equal((await us.toward(eu).connect(earlier)).isNew, true);
});

test('connect waits until the hosts of that cluster are reachable, whatever the state of another one is', async (context) => {
  const [eu, us] = await pair(context);
  let asked = 0;
  const stateOf = (name: string, isConnected: boolean) =>
    sketchOf<PeerState>({ name, state: isConnected ? 'connected' : 'unreachable' });
  const mesh = {
    states: () => [stateOf('asia', true), stateOf('eu', ++asked > 1)],
    farewell: async () => true,
  };
  const commands = us.toward(eu, { started: async () => mesh, connectWaitMs: 60_000 });
  assert.deepEqual([(await commands.connect(await eu.token())).state, asked], ['connected', 3]);
  await assert.rejects(commands.disconnect('asia'), { code: 'MESH_PEER_NOT_FOUND' });
  assert.equal((await commands.disconnect('eu')).isMutual, true);
});

test('a token is made only after the mesh of this host has started, which knows its addresses', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const addresses: string[] = [];
  const commands = eu.toward(eu, {
    started: async () => void addresses.push('192.0.2.1'),
    addresses: () => addresses,
  });
  assert.deepEqual(decodeToken((await commands.token({ rotate: false })).token).addresses, ['192.0.2.1']);
});
