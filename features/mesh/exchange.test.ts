/** Each side of `weir mesh connect`, with another side that the test plays. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { HostError } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { LAST_MESH_INDEX } from '../../base/identity/index.ts';
import { connectWithKey, Link, MESH_KEYS } from '../../cluster/index.ts';
import { dial, listen } from './link.ts';
import { isSameMember, messageFields, parseAddresses, parseMember, parseName } from './member.ts';
import { newSecret, Registry, validToken } from './registry.ts';
import { type Site, startSite } from './site.test-support.ts';
import { decodeToken, encodeToken } from './token.ts';

const [EU, US, ASIA] = ['10.221.0.0/16', '10.222.0.0/16', '10.223.0.0/16'];
const HELLO = { version: 1, name: 'us', cidr: US };
const WAIT_MS = 60_000;

/** Opens a link to a cluster with one of its tokens. */
async function call(context: TestContext, { port }: Site, token: string): Promise<Link> {
  const { id: name, secret } = decodeToken(token);
  const link = await dial({ address: '127.0.0.1', port }, { kind: 'token', name }, secret);
  assert.ok(link instanceof Link);
  context.after(() => link.close());
  return link;
}

async function answerTo(link: Link, hello: object): Promise<Partial<Record<string, unknown>>> {
  link.send(hello);
  return messageFields(await link.receive(WAIT_MS));
}

/** Plays a host of `eu` that accepts its token, and sends `world.answer`. Returns how `us` connects with it. */
async function playEu(context: TestContext) {
  const [eu, us] = await Promise.all([startSite(context, 'eu', EU), startSite(context, 'us', US)]);
  const token = decodeToken(await eu.token());
  const world = { answer: {} as unknown, calls: 0, ended: 0 };
  const serve = async (link: Link): Promise<void> => {
    world.calls++;
    for await (const _ of link.messages(WAIT_MS)) link.send(world.answer);
  };
  const server = await listen(0, {
    secretOf: () => token.secret,
    accept: (_, link) => void Promise.allSettled([serve(link)]).then(() => world.ended++),
  });
  context.after(() => void server.close());
  const commands = us.toward(server.address() as AddressInfo);
  return { us, world, connect: (change = {}) => commands.connect(encodeToken({ ...token, ...change })) };
}

test("a cluster becomes a peer only if its answer has the token's name and range, and a long secret", async (context) => {
  const { us, world, connect } = await playEu(context);
  const valid = { name: 'eu', cidr: EU, secret: newSecret() };
  for (const change of [{ name: 'asia' }, { cidr: ASIA }, { secret: [valid.secret] }, { secret: 'short' }]) {
    world.answer = { ...valid, ...change };
    await assert.rejects(connect(), { code: 'MESH_REFUSED', message: /no valid answer/ });
  }
  assert.equal(us.settings.peers.size, 0);
  world.answer = valid;
  await connect();
  assert.deepEqual(us.settings.peers.get('eu')?.addresses, ['127.0.0.1']);
});

test('a refusal keeps its code only if that is a known one, and its hint only if that is a text', async (context) => {
  const { world, connect } = await playEu(context);
  world.answer = { refusal: { code: 'OTHER', message: 'no', hint: 7 } };
  await assert.rejects(connect(), {
    code: 'MESH_REFUSED',
    message: 'cluster eu refuses: no',
    hint: undefined,
  });
  world.answer = { refusal: { code: 'MESH_BUSY', hint: 'wait' } };
  await assert.rejects(connect(), { code: 'MESH_BUSY', hint: 'wait' });
});

test('a caller uses one of several hosts, and closes the links with all', async (context) => {
  const { world, connect } = await playEu(context);
  world.answer = { name: 'eu', cidr: EU, secret: newSecret() };
  await connect({ addresses: ['127.0.0.1', '127.0.0.3'] });
  await until('both links end', () => world.ended === 2);
});

test('a repeated connect stores the addresses of the token only if the other cluster has the same secret', async (context) => {
  const { us, world, connect } = await playEu(context);
  world.answer = { name: 'eu', cidr: EU, secret: newSecret() };
  await connect();
  const addressesAfter = async (answer: object): Promise<unknown> => {
    world.answer = answer;
    assert.equal((await connect({ addresses: ['127.0.0.3'] })).isNew, false);
    return us.settings.peers.get('eu')?.addresses;
  };
  assert.deepEqual(await addressesAfter({}), ['127.0.0.1']);
  assert.deepEqual(await addressesAfter({ isKnown: true }), ['127.0.0.3']);
  await assert.rejects(connect({ cidr: ASIA }), { code: 'MESH_NAME' });
});

test('a cluster without a free index does not call another one', async (context) => {
  const { us, world, connect } = await playEu(context);
  const peers = Array.from({ length: LAST_MESH_INDEX }, (_, at) => ({
    put: `${MESH_KEYS.peers}p${at}`,
    value: { index: at + 1, cidr: `10.${at}.0.0/16`, secret: 'secret', addresses: [] },
  }));
  await us.store.apply(peers);
  await assert.rejects(connect(), { code: 'MESH_FULL' });
  assert.equal(world.calls, 0);
});

test('a token that leads to a host of the own cluster is not reported as invalid', async (context) => {
  const [eu, us] = await Promise.all([startSite(context, 'eu', EU), startSite(context, 'us', US)]);
  await assert.rejects(us.toward(us, { addresses: () => ['127.0.0.1'] }).connect(await eu.token()), {
    code: 'MESH_UNREACHABLE',
    message: /127.0.0.1 is a host of this cluster$/,
  });
});

test('a peer is known only with the fingerprint of its secret', async (context) => {
  const [eu, us] = await Promise.all([startSite(context, 'eu', EU), startSite(context, 'us', US)]);
  const token = await eu.token();
  await us.toward(eu).connect(token);
  assert.deepEqual(await answerTo(await call(context, eu, token), { ...HELLO, known: 'other' }), {
    isKnown: false,
  });
});

test('a token that is rotated after a link was opened with it connects no cluster', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const link = await call(context, eu, await eu.token());
  await eu.commands.token({ rotate: true });
  assert.equal(messageFields((await answerTo(link, HELLO))['refusal'])['code'], 'TOKEN_INVALID');
  assert.equal(eu.settings.peers.size, 0);
});

test('a caller learns that a cluster has failed, but not the details', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const [token, reason] = [await eu.token(), '10.0.0.7 does not answer'];
  let failure: Error;
  context.mock.method(Registry.prototype, 'locked', () => Promise.reject(failure));
  for (failure of [
    new HostError('STORE_UNREACHABLE', reason),
    Object.assign(new Error(reason), { code: 'MESH_BUSY' }),
  ]) {
    const { code, message } = messageFields(
      (await answerTo(await call(context, eu, token), HELLO))['refusal'],
    );
    assert.deepEqual([code, message], ['MESH_REFUSED', 'its agent has failed']);
  }
});

test('of two clusters that connect with each other at once, the first by name waits longer for the lock', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const token = await eu.token();
  const locked = context.mock.method(Registry.prototype, 'locked', () => Promise.reject(new Error('busy')));
  for (const name of ['asia', 'us']) await answerTo(await call(context, eu, token), { ...HELLO, name });
  const [first = 0, second = 0] = locked.mock.calls.map(({ arguments: [waitMs] }) => waitMs);
  assert.ok(first > second);
});

test('a cluster serves 16 callers at once, and closes the link of a further one without an answer', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const [token, links] = [await eu.token(), [] as Link[]];
  for (let count = 0; count < 17; count++) links.push(await call(context, eu, token));
  await assert.rejects(answerTo(links[16]!, { ...HELLO, known: '' }));
  assert.deepEqual(await answerTo(links[15]!, { ...HELLO, known: '' }), { isKnown: false });
});

test('a command does not run while another one has the lock', async (context) => {
  const { store, settings } = await startSite(context, 'eu', EU);
  const registry = new Registry(store, settings);
  await assert.rejects(
    registry.locked(0, () => registry.locked(-1, async () => {})),
    { code: 'MESH_BUSY' },
  );
});

test('a client that is neither a peer nor the holder of a token gets no key', async (context) => {
  const asked: unknown[] = [];
  const server = await listen(0, { secretOf: (caller) => (asked.push(caller), 'secret'), accept: () => {} });
  context.after(() => void server.close());
  const key = { identity: 'host a', psk: Buffer.alloc(32) };
  await once(connectWithKey('127.0.0.1', (server.address() as AddressInfo).port, key), 'error');
  assert.deepEqual(asked, []);
});

test('a host that resets the connection counts as refusing it', async (context) => {
  const server = createServer((socket) => socket.once('data', () => socket.resetAndDestroy()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => void server.close());
  assert.equal(
    await dial(server.address() as AddressInfo, { kind: 'peer', name: 'us' }, 'secret'),
    'refused',
  );
});

test('fields of the wrong type count as missing', () => {
  assert.deepEqual([messageFields(null), messageFields('text'), parseAddresses(7)], [{}, {}, []]);
  assert.throws(() => parseName(7), { code: 'MESH_NAME' });
  for (const token of [{ secret: 'secret' }, { expires: Infinity }])
    assert.equal(validToken(token), undefined);
  assert.throws(() => parseMember({ name: 'us', cidr: 7 }), { code: 'BAD_CIDR' });
});

test('a member is the same only with the same name and range', () => {
  for (const other of [
    { name: 'eu', cidr: US },
    { name: 'us', cidr: EU },
  ])
    assert.equal(isSameMember({ name: 'eu', cidr: EU }, other), false);
});

test('a caller of another version, or with a range that is not IPv4, is told why it is refused', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const token = await eu.token();
  for (const [change, expected] of [
    [{ version: 2 }, /cannot connect/],
    [{ cidr: 'fd00::/16' }, /it is not IPv4/],
  ] as const)
    assert.match(
      JSON.stringify(await answerTo(await call(context, eu, token), { ...HELLO, ...change })),
      expected,
    );
});

test('of more than 256 open connections without a handshake, the oldest is closed', async (context) => {
  const [links, accepted] = [[] as Link[], [] as Socket[]];
  const server = await listen(0, { secretOf: () => 'secret', accept: (_, link) => links.push(link) });
  server.on('connection', (socket: Socket) => accepted.push(socket));
  const { port } = server.address() as AddressInfo;
  const clients: Socket[] = [];
  context.after(() => {
    for (const client of clients) client.destroy();
    for (const link of links) link.close();
    server.close();
  });
  const open = async (count: number): Promise<void> => {
    const total = accepted.length + count;
    for (let at = 0; at < count; at++) clients.push(connect(port, '127.0.0.1').on('error', () => {}));
    await until('all are accepted', () => accepted.length === total);
  };
  links.push((await dial({ address: '127.0.0.1', port }, { kind: 'peer', name: 'us' }, 'secret')) as Link);
  await until('both ends have the link', () => links.length === 2);
  await open(2);
  await once(accepted[2]!.destroy(), 'close');
  await open(255);
  assert.deepEqual([accepted[0]?.destroyed, accepted[1]?.destroyed], [false, false]);
  await open(1);
  assert.deepEqual([accepted[0]?.destroyed, accepted[1]?.destroyed], [false, true]);
});

test('a failure to connect mentions the expiry only of a token that has expired', async (context) => {
  const [eu, us] = await Promise.all([startSite(context, 'eu', EU), startSite(context, 'us', US)]);
  const token = decodeToken(await eu.token());
  const failureOf = (server: { port: number }, change: object): Promise<unknown> =>
    us
      .toward(server)
      .connect(encodeToken({ ...token, ...change }))
      .catch((error: Error) => error.message);
  assert.equal(await failureOf(eu, { secret: 'wrong' }), 'cluster eu does not accept the token');
  assert.match(String(await failureOf({ port: 0 }, {})), /refuses the connection$/);
  assert.match(String(await failureOf({ port: 0 }, { expires: 1 })), /refuses the connection; and .*expired/);
  const addresses = ['127.0.0.2', '127.0.0.1'];
  assert.equal(await failureOf(eu, { secret: 'wrong', addresses }), 'cluster eu does not accept the token');
});

test('a cluster closes the link of a caller that it has answered', async (context) => {
  const eu = await startSite(context, 'eu', EU);
  const link = await call(context, eu, await eu.token());
  const end = context.mock.method(Link.prototype, 'end');
  await answerTo(link, { ...HELLO, known: '' });
  assert.equal(end.mock.callCount(), 1);
});
