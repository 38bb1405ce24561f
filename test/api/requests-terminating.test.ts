import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, beforeEach, test } from 'node:test';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { type RequestRecord, type Slot, TERMINATING } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { CLIENT, CLIENT6, httpSide, OTHER_CLIENT, pathOf, ProxyRig, SERVER, until } from './requests-rig.ts';
import { Clients, resolved, serveTls, siteSlot, statusOf, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [SLOT, OTHER] = [TERMINATING.first, TERMINATING.first + 1];
const [DIRECT, OTHER_DIRECT] = [SLOT + TERMINATING.offset, OTHER + TERMINATING.offset];
const LISTENERS = [SLOT, DIRECT, OTHER, OTHER_DIRECT];
const rig = await ProxyRig.start(LISTENERS);
await rig.reopen({ roots: () => world.root });
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const pem = await world.sign('*.api.test');
const servers = new Map<number, Awaited<ReturnType<typeof serveTls>>>();
for (const listener of LISTENERS) servers.set(listener, await serveTls(rig, listener, { pem }));
const [a, b] = [await resolved('a.api.test'), await resolved('b.api.test')];
const moved = await resolved('moved.api.test', ['10.2.0.9']);
const HOST = `Host: ${a.name}`;
const KEY = { secret: 'key', name: 'x-api-key', value: 'sk-1' };
const SITE = { names: [a, moved], headers: [KEY], egress: httpSide([{ method: 'GET' }]) };

const apply = (...slots: Slot[]): Promise<void> => rig.engine.apply(slots);
const lastKey = (listener: number): string | undefined =>
  servers
    .get(listener)!
    .seen.at(-1)!
    .headers.find((line) => line.startsWith('x-api-key'));

/** A slot as that of a sandbox, whose names without interception have not resolved. */
function withPlainName(isTlsOnly: boolean): Slot {
  const layers = [[{ rule: 3, match: 'plain.api.test', ...(isTlsOnly && { isTlsOnly: true as const }) }]];
  const denied = [{ rule: 7, match: { name: 'bad.api.test', text: 'bad.api.test' } }];
  const egress = { filter: { kind: 'tls' as const, layers, denied }, isAudited: false };
  return {
    ...siteSlot(SLOT, SITE),
    egress,
    intercepted: [a.name, moved.name, '*.wild.test'],
    passthroughTo: [],
  };
}

beforeEach(() => clients.close());

test('gives a slot its second listener only while nothing may pass it unopened', async () => {
  const slot = siteSlot(SLOT, SITE);
  const cases: [Slot, number][] = [
    [slot, DIRECT],
    [withPlainName(false), DIRECT],
    [{ ...withPlainName(false), passthroughTo: [SERVER] }, SLOT],
    [{ ...slot, egress: { ...slot.egress!, isAudited: true } }, SLOT],
    [siteSlot(SLOT, SITE, { names: [{ name: '*.api.test', certificate: a.certificate }] }), SLOT],
    [siteSlot(SLOT, SITE, { names: [{ ...b, name: a.name }] }), SLOT],
    [siteSlot(SLOT), SLOT],
    [siteSlot(513, SITE), 513],
  ];
  for (const [each, listener] of cases) {
    await apply(each);
    assert.equal(rig.engine.listenerOf?.(each.number), listener);
  }
});

test('the second listener gives the same answers and records as the hop', async () => {
  const request =
    (name: string, line: string, options: ConnectionOptions = {}, { host = name, from = CLIENT } = {}) =>
    async (listener: number): Promise<number> => {
      const talk = await clients.talk(listener, name, options, from).catch(() => undefined);
      return (await talk?.status(line, `Host: ${host}`)) ?? 0;
    };
  const attempts: Record<string, (listener: number) => Promise<unknown>> = {
    allowed: request(a.name, 'GET /'),
    'over IPv6': request('A.api.test.', 'GET /', {}, { host: a.name, from: CLIENT6 }),
    'with HTTP/2': async (listener) => statusOf(await clients.session(listener, a.name)),
    denied: request(a.name, 'PUT /'),
    'another host': request(a.name, 'GET /', {}, { host: b.name }),
    'not HTTP': request(a.name, 'GET'),
    'another address': request(moved.name, 'GET /'),
    'another address, without trust': request(moved.name, 'GET /', { ca: world.root }),
    'not resolved': request('x.wild.test', 'GET /'),
    'not allowed': request(b.name, 'GET /'),
    'not intercepted': request('plain.api.test', 'GET /'),
    'in the deny list': request('bad.api.test', 'GET /'),
    'no name': request('', 'GET /'),
    'no trust': request(a.name, 'GET /', { ca: world.root }),
    'no trust, TLS 1.2': request(a.name, 'GET /', { ca: world.root, maxVersion: 'TLSv1.2' }),
    'plain HTTP': (listener) => rig.connect(listener).status('GET /'),
    SSH: (listener) => rig.connect(listener).send('SSH-2.0-OpenSSH_9.2\r\n').read(),
  };
  const outcome = async (attempt: (listener: number) => Promise<unknown>, listener: number) => {
    const answer = await attempt(listener);
    const { time: _, latencyMs: __, client, server, ...record } = await rig.record(() => true);
    return { answer, ...record, from: client.address, to: server.address };
  };
  for (const slot of [siteSlot(SLOT, SITE), withPlainName(false), withPlainName(true)]) {
    await apply(slot);
    await (await clients.talk(SLOT, a.name)).status('GET /start', HOST);
    await rig.record((record: RequestRecord) => pathOf(record) === '/start');
    rig.records.length = 0;
    for (const [title, attempt] of Object.entries(attempts)) {
      const expected = await outcome(attempt, SLOT);
      assert.deepEqual({ title, ...(await outcome(attempt, DIRECT)) }, { title, ...expected });
    }
  }
  assert.deepEqual(new Set(servers.get(DIRECT)!.seen.map(({ url }) => url)), new Set(['/']));
  assert.equal(lastKey(DIRECT), 'x-api-key: sk-1');
});

test('a malformed header does not arrive, although the target and host of its request are usual', async () => {
  await apply(siteSlot(SLOT, SITE));
  for (const listener of [SLOT, DIRECT]) {
    const { seen } = servers.get(listener)!;
    for (const headers of [
      [HOST, '(body): graphql'],
      ['a b: c', HOST],
      [HOST, 'a: b\0'],
    ]) {
      const count = seen.length;
      const status = await (await clients.talk(listener, a.name)).status('GET /', ...headers);
      const arrived = seen.slice(count).map((each) => each.headers.filter((line) => /^(\(|a\b)/.test(line)));
      // Newer versions of HAProxy remove a header with an invalid name before the rules see the request.
      assert.deepEqual([status, arrived], status === 200 ? [200, [[]]] : [400, []]);
    }
  }
});

test('a further name works at once, and in the next process, even if its update finds none running', async () => {
  const [c, d] = [await resolved('c.api.test'), await resolved('d.api.test')];
  const expected = new Map([b, c, d].map(({ name, certificate }) => [name, certificate]));
  await rig.reopen({ roots: () => world.root, expected: () => expected });
  const slot = siteSlot(SLOT, { ...SITE, names: [a, b, c, d] });
  const open = (...names: (typeof a)[]): Promise<void> =>
    apply({ ...slot, sites: [{ ...slot.sites![0]!, names }] });
  const status = async ({ name }: typeof a): Promise<number> =>
    (await clients.talk(DIRECT, name)).status('GET /', `Host: ${name}`);
  const kill = (): number => {
    const pid = rig.engine.process!.pid!;
    process.kill(pid, 'SIGKILL');
    return pid;
  };
  await open(a);
  await open(a, b);
  assert.equal(await status(b), 200);
  await open(a, b, c);
  const old = kill();
  await until('the restart', () => ![old, undefined].includes(rig.engine.process?.pid));
  assert.equal(await status(c), 200);
  await assert.rejects(clients.socket(DIRECT, d.name));
  kill();
  await open(a, b, c, d);
  assert.deepEqual([await status(c), await status(d), lastKey(DIRECT)], [200, 200, 'x-api-key: sk-1']);
  await rig.reopen({ roots: () => world.root });
});

test('an open connection obeys new rules, also after its slot has gone back to the hop or is gone', async () => {
  await apply(siteSlot(SLOT, SITE));
  const talk = await clients.talk(DIRECT, a.name);
  assert.equal(await talk.status('PUT /', HOST), 403);
  await apply({
    ...withPlainName(false),
    ...{ sites: siteSlot(SLOT, { names: [a] }).sites! },
    passthroughTo: [SERVER],
  });
  assert.deepEqual([await talk.status('PUT /', HOST), lastKey(DIRECT)], [200, undefined]);
  assert.equal(await (await clients.talk(DIRECT, a.name)).status('GET /', HOST), 200);
  await apply();
  assert.equal(await talk.status('GET /', HOST), 421);
  await assert.rejects(clients.socket(DIRECT, a.name));
});

test("a client resumes its session, and one of another slot brings neither that slot's rules nor its secret", async () => {
  await apply(siteSlot(SLOT, SITE), siteSlot(OTHER, { names: [a], egress: httpSide([{ method: 'PUT' }]) }));
  for (const [own, other] of [
    [SLOT, OTHER],
    [DIRECT, OTHER_DIRECT],
  ] as const) {
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      // the other address is busy by now, and could change its listener
      const first = await clients.socket(own, a.name, { maxVersion }, OTHER_CLIENT);
      // with TLS 1.3, tickets follow the handshake
      const [session] =
        maxVersion === 'TLSv1.2' ? [first.getSession()] : await once(first.resume(), 'session');
      const again = await clients.talk(own, a.name, { maxVersion, session }, OTHER_CLIENT);
      assert.deepEqual(
        [await again.status('GET /', HOST), (again.socket as TLSSocket).isSessionReused(), lastKey(own)],
        [200, true, 'x-api-key: sk-1'],
      );
      const stranger = await clients.talk(other, a.name, { maxVersion, session }, OTHER_CLIENT);
      assert.deepEqual(
        [await stranger.status('GET /', HOST), await stranger.status('PUT /', HOST), lastKey(other)],
        [403, 200, undefined],
      );
    }
  }
});

test('serves each of two clients that open many connections in threads of its own, by the same rules', async () => {
  await apply(siteSlot(SLOT, SITE));
  const hops = (): string[] =>
    (rig.proxy.run(['ss', '-Hx']).stdout.match(/list0[-\w]*(?=\.sock)/g) ?? []).toSorted();
  const asBusy = (from: string) =>
    until('a connection counts as busy', async () => {
      clients.close();
      await until('no hops', () => hops().length === 0);
      const flood = Array.from({ length: 40 }, () => rig.connect(SLOT, from).socket);
      await Promise.all(flood.map((socket) => once(socket, 'connect')));
      const talk = await clients.talk(SLOT, a.name, {}, from);
      for (const socket of flood) socket.destroy();
      return hops()[0]?.includes('busy') ? talk : undefined;
    });
  const busy = await asBusy(CLIENT);
  await clients.talk(SLOT, a.name, {}, OTHER_CLIENT);
  assert.deepEqual(hops(), ['list0', 'list0-busy0']);
  assert.deepEqual(
    [await busy.status('PUT /', HOST), await busy.status('GET /', HOST), lastKey(SLOT)],
    [403, 200, 'x-api-key: sk-1'],
  );
  await asBusy(OTHER_CLIENT);
  assert.deepEqual(hops(), ['list0-busy1']);
});
