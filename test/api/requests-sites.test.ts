import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createSecure } from 'node:https';
import { join } from 'node:path';
import { after, beforeEach, test } from 'node:test';
import type { TLSSocket } from 'node:tls';
import type { RequestRecord, Slot } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import {
  CLIENT,
  CLIENT6,
  httpSide,
  httpSlot,
  OTHER_CLIENT,
  pathOf,
  ProxyRig,
  requestText,
  SERVER,
} from './requests-rig.ts';
import {
  Clients,
  createAuthority,
  resolved,
  serveTls,
  type InterceptedGroup,
  siteSlot,
} from './requests-sites-rig.ts';
import { statusOf, weir, world } from './requests-sites-rig.ts';

enterOwnNamespace();
const [SLOT, BAD, PLAIN, MUTUAL, HTTP] = [513, 514, 515, 516, 1];
const rig = await ProxyRig.start([SLOT, BAD, PLAIN, MUTUAL, HTTP]);
await rig.reopen({ roots: () => world.root, recordsValues: true });
after(() => rig[Symbol.asyncDispose]());
const clients = new Clients();
const pem = await world.sign('*.api.test');
const { seen } = await serveTls(rig, SLOT, { pem });
const [a, b] = [await resolved('a.api.test'), await resolved('b.api.test')];
const HOST = 'Host: a.api.test';
const KEY = { secret: 'key', name: 'Authorization', value: 'Bearer sk-4711' };
const GET = httpSide([{ method: 'GET', path: '/public.*' }]);

const apply = (...slots: Slot[]): Promise<void> => rig.engine.apply(slots);
const open = (site: Partial<InterceptedGroup>): Promise<void> =>
  apply(siteSlot(SLOT, { names: [a], ...site }));
const recordOf = (path: string): Promise<RequestRecord> => rig.record((record) => pathOf(record) === path);
const handshake = (): Promise<RequestRecord> => rig.record(({ request }) => request.kind === 'tls');
const valuesOf = (name: string): string[][] =>
  seen.map(({ headers }) => headers.filter((line) => line.startsWith(`${name}:`)));

beforeEach(async () => {
  clients.close();
  await open({ headers: [KEY] });
  // the records of the former test come before this one
  await (await clients.talk(SLOT, a.name)).status('GET /start', HOST);
  await recordOf('/start');
  seen.length = rig.records.length = 0;
});

test('applies rules to the requests inside TLS, and records them instead of the handshake', async () => {
  await open({ egress: GET });
  const talk = await clients.talk(SLOT, 'A.api.test', {}, CLIENT6);
  assert.deepEqual(
    [await talk.status('POST /public', HOST), await talk.status('GET /public/a', HOST)],
    [403, 200],
  );
  assert.deepEqual(
    seen.map(({ url, serverName }) => [url, serverName]),
    [['/public/a', a.name]],
  );
  const { verdict, rule, status, serverName, client, reason } = await recordOf('/public/a');
  assert.deepEqual(
    [verdict, rule, status, serverName, client.address, reason],
    ['allowed', 1, 200, a.name, CLIENT6, undefined],
  );
  assert.deepEqual(
    rig.records.map((record) => [record.request.kind, record.verdict]),
    [['http', 'denied']],
  );
});

test('does not open another name on the same address', async () => {
  const egress = {
    filter: { kind: 'tls' as const, layers: [[{ rule: 1, match: b.name }]] },
    isAudited: false,
  };
  await apply({ ...siteSlot(SLOT, { names: [a], headers: [KEY] }), egress });
  assert.equal(await (await clients.talk(SLOT, b.name, { ca: world.root })).status('GET /', HOST), 200);
  assert.deepEqual([valuesOf('authorization'), (await handshake()).verdict], [[[]], 'allowed']);
});

test("replaces every copy of the client's header with the secret, and refuses TRACE", async () => {
  const talk = await clients.talk(SLOT, a.name);
  await talk.status('GET /1', HOST, 'authorization: x', 'AUTHORIZATION: y, z');
  await talk.status('GET /2', HOST);
  await statusOf(await clients.session(SLOT, a.name), { authorization: 'x' });
  assert.equal(await talk.status('TRACE /', HOST), 403);
  assert.deepEqual(valuesOf('authorization').map(String), Array(3).fill(`authorization: ${KEY.value}`));
  assert.deepEqual((await recordOf('/1')).secrets, ['key']);
});

test('keeps a value with any printable characters as text, and out of records and readable files', async () => {
  const value = `sk-4711 %[src] \\1 $HOME ${String.fromCodePoint(...Array.from({ length: 95 }, (_, at) => 32 + at))}`;
  await open({ headers: [{ ...KEY, value }] });
  await (await clients.talk(SLOT, a.name)).status('GET /text', HOST, `Authorization: ${value}`);
  assert.deepEqual(valuesOf('authorization'), [[`authorization: ${value}`]]);
  assert.doesNotMatch(JSON.stringify(await recordOf('/text')), /4711/);
  const work = join(rig.folder, 'work');
  assert.deepEqual(
    readdirSync(work).filter((name) => (statSync(join(work, name)).mode & 0o007) !== 0),
    [],
  );
  assert.equal(statSync(rig.folder).mode & 0o077, 0);
  assert.doesNotMatch(readFileSync(join(rig.folder, 'output.log'), 'utf8'), /sk-4711|PRIVATE/);
});

test('obeys changed rules and secrets in the next request of an open connection', async () => {
  const talk = await clients.talk(SLOT, a.name);
  await talk.status('GET /a', HOST);
  await apply(
    siteSlot(SLOT, { names: [b] }, { names: [a], egress: GET, headers: [{ ...KEY, value: 'new' }] }),
  );
  assert.deepEqual([await talk.status('GET /a', HOST), await talk.status('GET /public', HOST)], [403, 200]);
  await open({});
  await talk.status('GET /a', HOST);
  assert.deepEqual(valuesOf('authorization'), [[`authorization: ${KEY.value}`], ['authorization: new'], []]);
  await open({ names: [{ ...a, addresses: ['10.2.0.9'] }] });
  assert.equal(await talk.status('GET /moved', HOST), 421);
  assert.match((await recordOf('/moved')).reason ?? '', /not resolved to this address/);
});

test('accepts every spelling of the server name as the host', async () => {
  const talk = await clients.talk(SLOT, `${a.name}.`);
  for (const host of ['A.API.test', 'a.api.test:443', 'a.api.test.', 'a.api.test.:443'])
    for (const target of ['/', `https://${host}/`])
      assert.equal(await talk.status(`GET ${target}`, `Host: ${host}`), 200, `${target} ${host}`);
  assert.equal(await statusOf(await clients.session(SLOT, a.name), { ':authority': 'A.api.test:443' }), 200);
});

test('refuses a host that is not the server name, also in audit mode', async () => {
  await open({ names: [a, b], headers: [KEY], egress: { ...GET, isAudited: true } });
  const hosts = [
    b.name,
    'a.api.test.x',
    'a.api.test..',
    'a.api.test:1@b.api.test',
    'a.api.test,b.api.test',
    '',
  ];
  const targets = [
    'b.api.test/',
    'b.api.test?@a.api.test/',
    'b.api.test\\@a.api.test/',
    'b.api.test@a.api.test/',
  ];
  const requests = [
    ...hosts.map((host) => requestText('GET /', `Host: ${host}`)),
    ...targets.map((target) => requestText(`GET https://${target}`, HOST)),
    requestText('GET /', HOST, `Host: ${b.name}`),
    requestText('CONNECT a.api.test:443', 'Host: a.api.test:443'),
    'GET / HTTP/1.0\r\n\r\n',
  ];
  for (const text of requests) {
    const { status } = await (await clients.talk(SLOT, a.name)).send(text).response();
    const { verdict, reason = '' } = await rig.record(({ request }) => request.kind === 'http');
    assert.match(
      `${status} ${verdict} ${reason}`,
      /^421 denied .*not the server name|^400 denied .*not valid HTTP/,
      text,
    );
  }
  const session = await clients.session(SLOT, a.name);
  assert.equal(await statusOf(session, { ':authority': b.name }), 421);
  assert.equal(await statusOf(session, { ':authority': b.name, host: a.name }), 421);
  assert.deepEqual(seen, []);
  await statusOf(session, { ':authority': a.name, host: b.name });
  assert.doesNotMatch(JSON.stringify(seen), /b\.api/);
});

test('refuses an opened name at another address, also in audit mode', async () => {
  const egress = { filter: { kind: 'tls' as const, layers: [[]] }, isAudited: true };
  await apply({ ...siteSlot(SLOT, { names: [{ ...a, addresses: ['10.2.0.9'] }] }), egress });
  await assert.rejects(clients.socket(SLOT, a.name, { rejectUnauthorized: false }));
  const { verdict, reason = '', request } = await handshake();
  assert.deepEqual([verdict, request], ['denied', { kind: 'tls', serverName: a.name }]);
  assert.match(reason, /not resolved to this address/);
});

test('sends no byte to a server whose certificate is not valid, and says why', async () => {
  const { seen: requests, server } = await serveTls(rig, BAD, { pem: await world.sign(a.name) });
  await apply(siteSlot(BAD, { names: [a, b], headers: [KEY], egress: { ...GET, isAudited: true } }));
  const refused = async (name: string, reason: RegExp): Promise<void> => {
    const talk = (await clients.talk(BAD, name)).send(requestText('GET /bad', `Host: ${name}`));
    const [{ status, body }, record] = [await talk.response(), await recordOf('/bad')];
    assert.deepEqual(
      [status, body, record.verdict, record.secrets],
      [503, `weir: ${record.reason}\r\n`, 'denied', undefined],
    );
    assert.match(body, reason);
    // a download with HTTP/2 has two attempts
    assert.equal(await statusOf(await clients.session(BAD, name), { ':path': '/twice' }), 503);
    const second = await recordOf('/twice');
    assert.deepEqual([second.verdict, second.reason, second.secrets], ['denied', record.reason, undefined]);
  };
  // the session of this connection must not serve another name
  assert.equal(await (await clients.talk(BAD, a.name)).status('GET /', HOST), 200);
  await refused(b.name, /for another name/);
  for (const [text, reason] of [
    [await weir.sign(a.name), /not trusted/],
    [await world.sign(a.name, -1), /expired/],
  ] as const) {
    server.setSecureContext({ cert: text, key: text });
    await refused(a.name, reason);
  }
  assert.equal(requests.length, 1);
  server.close();
  const { body } = await (await clients.talk(BAD, a.name)).send(requestText('GET /closed', HOST)).response();
  assert.match(
    body + (await recordOf('/closed')).reason,
    /^weir: .*cannot be reached.*\r\n.*cannot be reached/,
  );
});

test('gives no other name the rules or the secret of a name whose session a client resumes', async () => {
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    await apply(siteSlot(SLOT, { names: [a], headers: [KEY] }, { names: [b], egress: GET }));
    // The usual client may count as busy by now, and would then move to a listener with other sessions.
    const first = await clients.talk(SLOT, a.name, { maxVersion }, OTHER_CLIENT);
    let session = (first.socket as TLSSocket).getSession();
    first.socket.on('session', (ticket: Buffer<ArrayBuffer>) => (session = ticket));
    await first.status('GET /', HOST);
    const again = await clients.talk(SLOT, a.name, { maxVersion, session }, OTHER_CLIENT);
    assert.ok((again.socket as TLSSocket).isSessionReused());
    let isResumed = false;
    const status = async (line: string, host: string): Promise<number> => {
      const options = { maxVersion, session, checkServerIdentity: () => undefined };
      const talk = await clients.resumeAs(b.name, SLOT, a.name, options, OTHER_CLIENT);
      isResumed = (talk.socket as TLSSocket).isSessionReused();
      return talk.status(line, `Host: ${host}`);
    };
    seen.length = 0;
    const statuses = [
      await status('GET /', a.name),
      await status('GET /', b.name),
      await status('GET /public', b.name),
    ];
    // With TLS 1.2, the connection keeps the name of its session. With TLS 1.3, it has the name of the new hello.
    // Newer versions of HAProxy resume no session for another name.
    assert.deepEqual(
      [statuses, valuesOf('authorization')],
      maxVersion === 'TLSv1.2' && isResumed
        ? [[200, 421, 421], [[`authorization: ${KEY.value}`]]]
        : [[421, 403, 200], [[]]],
    );

    // The session does not bring back a name that the rules no longer allow.
    await open({ names: [b], egress: GET });
    assert.equal(await status('GET /', a.name), 421);
  }
});

test('refuses other protocols than TLS if a layer is empty, and reports them in audit mode', async () => {
  await rig.serve(
    PLAIN,
    createServer((request, response) => response.end(request.socket.remoteAddress)),
  );
  for (const isAudited of [false, true]) {
    await apply({ number: PLAIN, kind: 'tls', egress: { filter: { kind: 'tls', layers: [[]] }, isAudited } });
    assert.equal(await rig.connect(PLAIN).status('GET /'), isAudited ? 200 : 0);
    const { verdict, reason } = await handshake();
    assert.deepEqual(
      [verdict, reason],
      [isAudited ? 'audited' : 'denied', 'the connection does not start with TLS'],
    );
  }
});

test('ends TLS with the certificate of the first pattern that fits, for a server without TLS', async () => {
  const names = [
    { name: '*.own.test', certificate: await weir.sign('*.own.test') },
    { name: '', certificate: await weir.sign(SERVER) },
  ];
  const sites = names.map((name, at) => ({ names: [name], headers: [], ...(at === 0 && { ingress: GET }) }));
  await apply({ ...siteSlot(PLAIN), sites: [...sites, { names: [a], headers: [] }] });
  const named = await clients.talk(PLAIN, 'x.own.test');
  assert.equal(await named.status('GET /a', 'Host: x.own.test'), 403);
  const { body } = await (await clients.talk(PLAIN, '')).send(requestText('GET /b')).response();
  assert.deepEqual([body, (await recordOf('/b')).serverName], [`::ffff:${CLIENT}`, '']);
  await assert.rejects(clients.socket(PLAIN, a.name), /altnames/);
});

test("opens TLS for an HTTP slot with the origin's authority and client certificate", async () => {
  const own = await createAuthority('own');
  const [text, client] = [await own.sign(a.name), await own.sign('client')];
  const options = { cert: text, key: text, requestCert: true, rejectUnauthorized: false };
  const server = await rig.serve(
    HTTP,
    createSecure(options, (_, response) => response.end()),
  );
  await apply({ ...httpSlot(HTTP, { method: 'GET' }), origin: { authority: own.root, client } });
  const [talk, connected] = [rig.connect(HTTP), once(server, 'secureConnection')];
  assert.deepEqual([await talk.status('GET /', `${HOST}:80`), await talk.status('PUT /', HOST)], [200, 403]);
  const [socket] = (await connected) as [TLSSocket];
  assert.equal(socket.getPeerX509Certificate()?.subjectAltName, 'DNS:client');
  assert.deepEqual(
    [await talk.status('GET /', `Host: ${b.name}`), await rig.connect(HTTP).status('GET /', 'Host:')],
    [503, 421],
  );
  await apply({ ...httpSlot(HTTP, {}), origin: {} });
  assert.equal(await rig.connect(HTTP).status('GET /', HOST), 503);
});

test('says that the server demands a client certificate', async () => {
  await rig.serve(MUTUAL, createSecure({ cert: pem, key: pem, ca: world.root, requestCert: true }));
  await apply(siteSlot(MUTUAL, { names: [a] }));
  const { status, body } = await (
    await clients.talk(MUTUAL, a.name)
  )
    .send(requestText('GET /mutual', HOST))
    .response();
  assert.match(`${status} ${body}`, /^50[23] weir: .*client certificate/);
  assert.match((await recordOf('/mutual')).reason ?? '', /client certificate/);
});

test('secrets with paths replace the header, and are in the record, only for their own paths', async () => {
  const other = {
    ...KEY,
    secret: 'other',
    value: 'Basic b3RoZXI=',
    paths: [{ path: '/token', anyQuery: true as const }],
  };
  await open({
    headers: [
      { ...KEY, paths: [{ path: '/v1/.*' }] },
      other,
      { secret: 'all', name: 'X-Api-Key', value: 'k' },
    ],
  });
  const talk = await clients.talk(SLOT, a.name);
  const cases = [
    ['/v1/a', KEY.value, ['all', 'key']],
    ['/token?a', other.value, ['all', 'other']],
    ['/v2/a', 'own', ['all']],
    ['/v1/../a', 'own', ['all']],
    ['/v1//a', 'own', ['all']],
  ] as const;
  for (const [path, value, secrets] of cases) {
    assert.equal(await talk.status(`GET ${path}`, HOST, 'Authorization: own'), 200);
    assert.deepEqual(valuesOf('authorization').at(-1), [`authorization: ${value}`]);
    assert.deepEqual((await recordOf(path)).secrets, secrets);
  }
  await open({ headers: [other] });
  for (const path of ['/token', '/other'])
    await talk.status(`GET ${path}`, HOST, `Authorization: ${other.value}`);
  assert.deepEqual(
    [(await recordOf('/token')).secrets, (await recordOf('/other')).secrets],
    [['other'], undefined],
  );
  assert.deepEqual(
    [await talk.status('TRACE /token', HOST), await talk.status('TRACE /other', HOST)],
    [403, 200],
  );
});
