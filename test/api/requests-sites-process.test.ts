import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, beforeEach, test } from 'node:test';
import { type Log, monotonicClock } from '../../base/core/index.ts';
import { FIRST_PORT, type Slot } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { isLong, longTest } from '../support/long.ts';
import {
  CLIENT,
  httpSide,
  OTHER_CLIENT,
  pathOf,
  ProxyRig,
  requestText,
  SILENT,
  until,
} from './requests-rig.ts';
import { Clients, createAuthority, resolved, serveTls, type InterceptedName } from './requests-sites-rig.ts';
import { siteSlot, statusOf, weir, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [SLOT, OTHER] = [513, 896];
const rig = await ProxyRig.start([SLOT, OTHER]);
let roots = world.root;
const expected = new Map<string, string>();
const options = { roots: () => roots, expected: () => expected };
await rig.reopen(options);
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const pem = await world.sign('*.test.example');
const [{ seen }] = [await serveTls(rig, SLOT, { pem }), await serveTls(rig, OTHER, { pem })];
const [a, b] = [await resolved('a.test.example'), await resolved('b.test.example')];
const HOST = `Host: ${a.name}`;
const KEY = { secret: 'key', name: 'x-api-key', value: 'sk-1' };

const apply = (...slots: Slot[]): Promise<void> => rig.engine.apply(slots);
const open = (...names: InterceptedName[]): Promise<void> => apply(siteSlot(SLOT, { names, headers: [KEY] }));
const status = async ({ name }: InterceptedName): Promise<number> =>
  (await clients.talk(SLOT, name)).status('GET /', `Host: ${name}`);

async function shows({ name, certificate }: InterceptedName, slot = SLOT): Promise<boolean> {
  const shown = (await clients.socket(slot, name)).getPeerX509Certificate();
  return shown?.fingerprint === new X509Certificate(certificate).fingerprint;
}

function hasKeyOf({ certificate }: InterceptedName): boolean {
  const line = /PRIVATE KEY-----\n.*\n(.*)/.exec(certificate)?.[1] ?? '';
  const work = join(rig.folder, 'work');
  const files = readdirSync(work).filter((name) => name.endsWith('.pem'));
  return files.some((name) => readFileSync(join(work, name), 'utf8').includes(line));
}

beforeEach(async () => {
  clients.close();
  await until('one process', () => rig.pids.length <= 1);
});

test('an expected name gets its certificate and the checker in advance, and is refused until it has a site', async (context) => {
  context.after(() => expected.clear());
  expected.set(b.name, b.certificate);
  await apply(siteSlot(SLOT));
  assert.deepEqual([hasKeyOf(b), rig.engine.helper !== undefined], [true, true]);
  await open(a);
  await assert.rejects(status(b));
  await open(a, b);
  assert.deepEqual([await status(b), await shows(b)], [200, true]);
});

test('keeps its process when the first site comes, and when names and certificates change or go', async () => {
  await apply();
  const { pids } = rig;
  await open(a);
  const talk = await clients.talk(SLOT, a.name);
  const renewed = await resolved(a.name);
  await open(b, renewed);
  assert.deepEqual(
    [await status(b), await shows(renewed), await talk.status('GET /', HOST)],
    [200, true, 200],
  );
  assert.deepEqual([hasKeyOf(a), hasKeyOf(b)], [false, true]);
  await apply(siteSlot(SLOT));
  await assert.rejects(status(b));
  await open(a);
  assert.deepEqual([await shows(a), hasKeyOf(b), rig.pids], [true, false, pids]);
});

test('shows each slot its own certificate for the same name', async () => {
  const [{ pids }, own] = [rig, await resolved(a.name)];
  await apply(siteSlot(SLOT, { names: [a] }), siteSlot(OTHER, { names: [own] }));
  assert.deepEqual([await shows(a), await shows(own, OTHER)], [true, true]);
  await apply(siteSlot(OTHER, { names: [own] }));
  assert.deepEqual([await shows(own, OTHER), rig.pids], [true, pids]);
});

test('refuses no request and never mixes secrets while sites change', async () => {
  const change = (round: number): Promise<void> => {
    const sites = [a, b].map((name) => ({
      ...{ names: [name], egress: httpSide([{ path: `/|/${round}` }]) },
      headers: [{ ...KEY, value: `${name.name} ${round}` }],
    }));
    return apply(siteSlot(SLOT, ...(round % 2 === 0 ? sites : sites.toReversed())));
  };
  await change(0);
  seen.length = 0;
  const [talk, statuses, state] = [await clients.talk(SLOT, a.name), new Set<number>(), { isDone: false }];
  const requests = (async () => {
    while (!state.isDone) statuses.add(await talk.status('GET /', HOST));
  })();
  for (let round = 1; round <= (isLong ? 20 : 4); round++) await change(round);
  state.isDone = true;
  await requests;
  assert.deepEqual([...statuses], [200]);
  assert.ok(seen.every(({ headers }) => headers.some((line) => line.startsWith(`x-api-key: ${a.name}`))));
});

test('refuses only the names whose certificate or origin is unusable, and reports that without the key', async () => {
  const [certificate = ''] = a.certificate.split(/(?=-----BEGIN PRIVATE)/);
  const wrongKey = certificate + b.certificate.slice(b.certificate.indexOf('-----BEGIN PRIVATE'));
  const bad = [{ names: [{ ...a, certificate: wrongKey }] }, { names: [a], origin: { authority: 'text' } }];
  for (const site of [...bad, { names: [a], origin: { client: certificate } }]) {
    await apply({ ...siteSlot(SLOT, site, { names: [b] }), intercepted: [] });
    assert.match(
      rig.engine.problem ?? '',
      /^the HTTP proxy refuses connections for a\.test\.example: [a-z ,]+$/,
    );
    await assert.rejects(status(a));
    assert.equal(await status(b), 200);
  }
  await apply({ ...siteSlot(SLOT), sites: [{ names: [a], headers: [KEY] }] });
  assert.match(rig.engine.problem ?? '', /a secret needs TLS/);
  await assert.rejects(status(a));
});

longTest(
  'replaces its process softly for new roots, but not when an origin or a certificate of a pattern goes',
  async () => {
    const own = await createAuthority('own');
    const pattern = {
      names: [{ name: '*.own', certificate: await weir.sign('*.own') }],
      origin: { authority: own.root },
    };
    await open(a);
    const talk = await clients.talk(SLOT, a.name);
    await talk.send(requestText('POST /stream', HOST, 'Content-Length: 4')).read(/first/);
    roots = own.root;
    await open(a);
    assert.match(await talk.send('last').read(/last/), /last/);
    talk.socket.destroy();
    assert.equal(await status(a), 503);
    roots = `${own.root}\n# comment\n\n${world.root}`;
    await apply(siteSlot(SLOT, { names: [a] }, pattern));
    assert.equal(await status(a), 200);
    await until('one process', () => rig.pids.length === 1);
    const { pids } = rig;
    await open(a);
    assert.deepEqual([await status(a), rig.pids], [200, pids]);
  },
);

longTest('a replacement of the process fails no new connection', async () => {
  await open(a);
  const outcomes = new Set<unknown>();
  const replaced = new AbortController();
  const ask = async (): Promise<void> => {
    while (!replaced.signal.aborted) {
      const talk = await clients.talk(SLOT, a.name).catch((error: Error) => void outcomes.add(error.message));
      if (talk !== undefined) outcomes.add(await talk.status('GET /', HOST));
      talk?.socket.destroy();
    }
  };
  const sockets = (): string[] =>
    rig.proxy.run(['ss', '-Hltne', `sport = :${FIRST_PORT + SLOT}`]).stdout.match(/ino:\d+/g)!;
  const before = sockets();
  const [{ pids }, askers] = [rig, [ask(), ask(), ask()]];
  await apply(siteSlot(SLOT, { names: [a], headers: [{ ...KEY, name: 'x-rare' }] }));
  replaced.abort();
  await Promise.all(askers);
  assert.ok(rig.pids.some((pid) => !pids.includes(pid)));
  assert.deepEqual([[...outcomes], sockets()], [[200], before]);
  await until('one process', () => rig.pids.length === 1);
});

test('a replaced process has a day for its requests, records them, and takes no new one', async () => {
  const reasons: unknown[] = [];
  const log: Log = {
    ...SILENT,
    info: (_, fields) => reasons.push(...Object.values(fields ?? {})),
    child: () => log,
  };
  await rig.reopen({ ...options, log });
  await open(a);
  const [[old], session, unused] = [
    rig.pids,
    await clients.session(SLOT, a.name),
    await clients.talk(SLOT, a.name),
  ];
  const waiting = session.request({ ':method': 'POST', ':path': '/held' });
  await until('the request', () => seen.at(-1)?.url === '/held');
  await apply(siteSlot(SLOT, { names: [a], headers: [{ ...KEY, name: 'x-unusual' }] }));
  assert.ok(reasons.includes('a secret or rule changes a further header'));
  const { deadline } = JSON.parse(readFileSync(join(rig.folder, `${old}.pid`), 'utf8')) as {
    deadline: number;
  };
  assert.ok(deadline - monotonicClock.now() > 23 * 3_600_000);
  assert.deepEqual([await statusOf(session), await unused.status('GET /', HOST)], [0, 0]);
  assert.equal(await text(waiting.end()), 'ok');
  assert.deepEqual((await rig.record((record) => pathOf(record) === '/held')).secrets, ['key']);
  clients.close();
  await until('the end of the old process', () => !rig.pids.includes(old!));
});

test('keeps opened connections without an engine, and a new engine takes them over', async () => {
  await open(a, b);
  const [talk, { pids }] = [await clients.talk(SLOT, a.name), rig];
  await rig.reopen(options);
  assert.deepEqual([await talk.status('GET /', HOST), await status(b)], [200, 200]);
  const renewed = await resolved(a.name);
  await apply(siteSlot(SLOT, { names: [renewed], headers: [{ ...KEY, value: 'sk-2' }] }));
  assert.deepEqual([await shows(renewed), await talk.status('GET /', HOST), rig.pids], [true, 200, pids]);
  assert.ok(seen.at(-1)?.headers.includes('x-api-key: sk-2'));
  await assert.rejects(status(b));
});

longTest('is restarted with its sites when it dies', async () => {
  await open(a);
  const [old] = rig.pids;
  process.kill(old!, 'SIGKILL');
  await until(
    'the restart',
    async () => !rig.pids.includes(old!) && (await status(a).catch(() => 0)) === 200,
  );
  assert.ok(seen.at(-1)?.headers.includes('x-api-key: sk-1'));
  process.kill(rig.pids[0]!, 'SIGKILL');
  await open(b);
  assert.deepEqual([await status(b), hasKeyOf(b)], [200, true]);
});

test('counts an opened connection twice for the limit of its address, and limits the requests of HTTP/2', async () => {
  await rig.reopen({ ...options, maxFiles: 2164 });
  await open(a);
  const fill = async (from: string): Promise<number> => {
    for (let count = 0; ; count++) {
      const talk = await clients.talk(SLOT, a.name, {}, from).catch(() => undefined);
      if ((await talk?.status('GET /', HOST)) !== 200) return count;
    }
  };
  assert.equal(await fill(CLIENT), 20);
  assert.equal(await (await clients.talk(SLOT, a.name, {}, OTHER_CLIENT)).status('GET /', HOST), 200);
  clients.close();
  // The proxy can still refuse a connection after its handshake. It sends its settings only to one that it admits.
  const admitted = async () => {
    const opened = await clients.session(SLOT, a.name);
    await Promise.race([once(opened, 'remoteSettings'), once(opened, 'close')]);
    return opened.destroyed ? undefined : opened;
  };
  const session = await until('a free connection', () => admitted().catch(() => undefined));
  const held = Array.from({ length: 40 }, () => session.request({ ':method': 'POST', ':path': '/stream' }));
  for (const stream of held) stream.on('error', () => undefined).resume();
  assert.equal(await statusOf(session), 429);
  for (const stream of held) stream.end();
  await until('a free request', async () => (await statusOf(session)) === 200);
});
