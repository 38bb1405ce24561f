/** Rules on what a body does, in the real proxy with its checker, and in `decideRequest`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, describe, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { sized } from '../../base/core/long.test-support.ts';
import { packets, PUSH_TYPE, removal, update } from '../../features/l7/checker/bodies.test-support.ts';
import {
  decideRequest,
  DeclaredRules,
  type HttpRequest,
  parseRequest,
  type RequestFilter,
} from '../../policy/index.ts';
import { ENGINE, ProxyRig, requestText, until } from '../api/requests-rig.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { longTest } from '../support/long.ts';
import { Random, SEED } from '../support/random.ts';

enterOwnNamespace();
const SLOT = 2;
const rig = await ProxyRig.start([SLOT]);
after(() => rig[Symbol.asyncDispose]());
/** The bytes of all bodies that have reached the server. */
let received = 0;
await rig.serve(
  SLOT,
  createServer((request, response) => {
    request.on('data', (chunk: Buffer) => (received += chunk.length));
    request.on('end', () => response.end()).on('error', () => {});
  }),
);

const JSON_TYPE = 'application/json';
const call = (name: string): string =>
  JSON.stringify({ jsonrpc: '2.0', method: 'tools/call', params: { name } });

const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });

/** Puts entries into force, each written as after its port. */
async function apply(allowed: string[], denied: string[] = []): Promise<RequestFilter> {
  const layer = allowed.flatMap((text) => parseRequest(text).http ?? []).map((match) => ({ rule: 9, match }));
  const denials = denied.map((text, at) => {
    const [rule] = declared.of([`weir:egress-deny=api.example:80 ${text}`]);
    return { rule: at + 1, match: { ...rule!.denies!.site, name: 'api' } };
  });
  const filter: RequestFilter = {
    kind: 'http',
    layers: [layer],
    ...(denials.length > 0 && { denied: denials }),
  };
  await rig.engine.apply([{ number: SLOT, kind: 'http', egress: { filter, isAudited: false } }]);
  return filter;
}

async function send(line: string, type: string, body: string) {
  const headers = body === '' ? [] : [`Content-Type: ${type}`, `Content-Length: ${Buffer.byteLength(body)}`];
  const talk = rig.connect(SLOT).send(requestText(line, ...headers) + body);
  const answer = await talk.response();
  const record = await rig.record(({ client }) => client.port === talk.socket.localPort);
  talk.socket.destroy();
  const pairs = headers.map((each) => each.split(': ') as [string, string]);
  const request = { ...(record.request as HttpRequest), headers: pairs };
  return { ...answer, request };
}

describe('rules on operations', { skip: ENGINE === 'envoy' && 'Envoy refuses such rules' }, () => {
  test('a push passes by its refs, and its pack is not held', async () => {
    await apply(['/p push agent/*']);
    const start = `${packets(update('refs/heads/agent/a'))}PACK${'x'.repeat(200_000)}`;
    received = 0;
    const talk = rig.connect(SLOT);
    talk.send(
      requestText('POST /p', `Content-Type: ${PUSH_TYPE}`, `Content-Length: ${start.length + 1}`) + start,
    );
    await until('the start of the pack has arrived before its end is sent', () => received === start.length);
    assert.equal((await talk.send('x').response()).status, 200);
    received = 0;
    for (const command of [
      update('refs/heads/main'),
      update('refs/tags/agent/a'),
      removal('refs/heads/agent/a'),
    ])
      assert.equal(
        (await send('POST /p', PUSH_TYPE, packets(update('refs/heads/agent/b'), command))).status,
        403,
      );
    assert.equal(received, 0);
  });

  test('a denial names the operations, or why they are not known, and its item allows no others', async () => {
    await apply(['/graphql query']);
    const mutate = (name: string) =>
      send('POST /graphql', JSON_TYPE, `{"query":"mutation { addComment: ${name} }"}`);
    const { body, request } = await mutate('close');
    assert.deepEqual(request.body, { kind: 'graphql', operations: ['mutation close'] });
    const item = /weir\.egress: api:\d+ (.*)\r/.exec(body)?.[1] ?? '';
    assert.equal(item, 'POST /graphql mutation close');
    const unreadable = await send('POST /graphql', JSON_TYPE, '{"query":"{"}');
    assert.match(unreadable.body, /graphql \(the body has a GraphQL document that is not valid\)\r\n$/);
    await apply([item]);
    assert.deepEqual([(await mutate('close')).status, (await mutate('merge')).status], [200, 403]);
  });

  test('the item for a tool has no method, so that it allows the whole session', async () => {
    await apply(['/mcp tool a']);
    assert.match(
      (await send('POST /mcp', JSON_TYPE, call('b'))).body,
      /weir\.egress: api:\d+ \/mcp tool b\r/,
    );
  });

  longTest('a request whose body does not arrive in time has a record with that reason', async () => {
    await apply(['/graphql query']);
    const talk = rig.connect(SLOT).send(requestText('POST /graphql', 'Content-Length: 9'));
    const { verdict, direction, request, reason = '' } = await rig.record(({ status }) => status === 408);
    talk.socket.destroy();
    assert.deepEqual([verdict, direction, (request as HttpRequest).path], ['denied', 'egress', '/graphql']);
    assert.match(reason, /need the body of the request, which has not arrived in time/);
  });

  test('the checker has no privileges, and without it only the requests that need it are denied', async () => {
    await apply(['/mcp tool a', 'POST /other']);
    const { pid = 0 } = rig.engine.helper ?? {};
    assert.match(
      readFileSync(`/proc/${pid}/status`, 'utf8'),
      /Uid:\t65525\t[^]*CapPrm:\t0+\n[^]*NoNewPrivs:\t1/,
    );
    await rig.engine.close();
    assert.equal(
      await rig
        .connect(SLOT)
        .send(post('/mcp', call('a')))
        .response()
        .then(({ status }) => status),
      200,
    );
    process.kill(pid, 'SIGKILL');
    const { status, body } = await rig
      .connect(SLOT)
      .send(post('/mcp', call('a')))
      .response();
    assert.deepEqual([status, /the checker of request bodies did not answer/.test(body)], [403, true]);
    assert.equal(
      (
        await rig
          .connect(SLOT)
          .send(post('/other', call('b')))
          .response()
      ).status,
      200,
    );
    await apply(['/mcp tool a']);
    await until(
      'a new checker answers',
      async () => (await send('POST /mcp', JSON_TYPE, call('a'))).status === 200,
    );
  });

  test('gives random requests the verdict of decideRequest', async () => {
    const random = new Random(SEED);
    const some = (list: string[]): string[] =>
      Array.from({ length: 1 + random.below(2) }, () => random.pick(list));
    const names = (): string => some(['a', 'ab', 'a*', '*b', '*', 'A', 'a*a']).join('|');
    const entry = (): string =>
      `/(a|${random.pick(['a', 'b'])}) ${random.pick([`push ${names()}`, `push ${names()} delete ${names()}`, 'query', `mutation ${names()}`, `tool ${names()}`, `field ${names()}`])}`;
    const name = (): string => random.pick(['a', 'b', 'ab', 'aa', 'A']);
    const bodies: (() => [string, string])[] = [
      () => [
        PUSH_TYPE,
        packets(
          ...some(['u', 'u', 'r']).map((kind) => (kind === 'u' ? update : removal)(`refs/heads/${name()}`)),
        ),
      ],
      () => [
        JSON_TYPE,
        JSON.stringify({ query: `${random.pick(['query', 'mutation'])} { ${name()} ${name()} }` }),
      ],
      () => [JSON_TYPE, `[${call(name())},${call(name())}]`],
      () => [JSON_TYPE, JSON.stringify({ [name()]: 1 })],
      () => [JSON_TYPE, random.pick(['', '{'])],
    ];
    const seen = new Set<string>();
    for (let round = 0; round < sized(6, 200); round++) {
      const isDenying = round % 2 === 1;
      const filter = await (isDenying
        ? apply(['/.*'], [entry()])
        : apply([entry(), entry(), entry(), entry()]));
      for (let count = 0; count < 30; count++) {
        const line = `${random.pick(['POST', 'POST', 'POST', 'GET', 'PUT'])} ${random.pick(['/a', '/a', '/b', '/a?q'])}`;
        const [type, body] = random.pick(bodies)();
        const { status, request } = await send(line, type, body);
        assert.equal(
          status,
          decideRequest(filter, request).isAllowed ? 200 : 403,
          JSON.stringify([request, body, filter]),
        );
        seen.add(`${isDenying} ${status}`);
      }
    }
    assert.equal(seen.size, 4);
  });

  test('a denied tool is denied in every request that could call it, and other tools pass', async () => {
    await apply(['/.*'], ['/mcp tool delete_*']);
    const cases: [string, string, number][] = [
      ['POST /mcp?session=1', call('search'), 200],
      ['GET /mcp', '', 200],
      ['POST /other', call('delete_all'), 403],
      ['POST /mcp', call('Delete_all'), 403],
      ['POST //MCP/', call('delete_all'), 403],
      ['POST /mcp', `[${call('search')},${call('delete_all')}]`, 403],
      ['POST /mcp', call('search') + ' '.repeat(100_000), 403],
      ['PUT /mcp', call('search'), 403],
    ];
    for (const [line, body, status] of cases)
      assert.equal((await send(line, JSON_TYPE, body)).status, status, `${line} ${body.slice(0, 200)}`);
  });

  test('a denied tool or mutation is denied at every path, and other APIs of the server keep working', async () => {
    await apply(['/.*'], ['/sse tool delete_*', '/graphql mutation merge', '/notes field secret']);
    const mutation = (name: string): string => JSON.stringify({ query: `mutation { ${name} }` });
    const cases: [number, string, string, string?][] = [
      [403, 'POST /messages/?session_id=1', call('delete_all')],
      [403, 'POST /messages/', call('delete_all'), 'image/png'],
      [403, 'POST /messages/', ' '.repeat(100_000) + call('delete_all')],
      [403, 'POST /messages/', call('delete_all'), 'application/grpc'],
      [403, 'PUT /messages/', call('delete_all')],
      [403, 'GET /messages/', call('delete_all')],
      [403, 'POST /notes', call('delete_all')],
      [403, 'POST /v2', mutation('merge')],
      [403, 'POST /v2', 'mutation { merge }', 'application/graphql'],
      [403, 'GET /v2?a=1&query=mutation%7Bmerge%7D', ''],
      [200, 'GET /sse', ''],
      [200, 'POST /messages/?session_id=1', call('search')],
      [200, 'POST /v2', mutation('comment')],
      [200, 'GET /search?query=merge', ''],
      [200, 'POST /token', 'grant_type=refresh_token', 'application/x-www-form-urlencoded'],
      [200, 'PATCH /issues/1?a=1', '{"secret":1}'],
      [200, 'POST /notes', '{"title":1}'],
      [200, 'DELETE /issues/1', ''],
      [200, 'PUT /files/a', 'x'.repeat(200_000), 'application/octet-stream'],
      [200, 'POST /app/git-receive-pack', packets(update('refs/heads/main')), PUSH_TYPE],
    ];
    for (const [status, line, body, type = JSON_TYPE] of cases)
      assert.equal((await send(line, type, body)).status, status, `${line} ${type} ${body.slice(0, 99)}`);
  });

  test('beside a denied tool, a fetch in gzip passes, but no compressed call, WebSocket or forged answer', async () => {
    await apply(['/.*'], ['/sse tool delete_*']);
    const statusOf = async (line: string, body: Buffer, ...headers: string[]): Promise<number> => {
      const talk = rig.connect(SLOT).send(requestText(line, `Content-Length: ${body.length}`, ...headers));
      talk.socket.write(body);
      return (await talk.response().finally(() => talk.socket.destroy())).status;
    };
    const [gzip, denied] = ['Content-Encoding: gzip', Buffer.from(call('delete_all'))];
    assert.equal(await statusOf('POST /a', gzipSync('0011command=fetch'), gzip), 200);
    assert.equal(await statusOf('POST /a', gzipSync(denied), gzip), 403);
    assert.equal(await statusOf('POST /a', gzipSync(gzipSync(denied)), gzip, gzip), 403);
    assert.equal(await statusOf('POST /a', denied, 'weir-not: |mcp|'), 403);
    const upgrade = ['Connection: upgrade', 'Upgrade: websocket', `Sec-WebSocket-Key: ${'A'.repeat(22)}==`];
    assert.equal(
      (
        await rig
          .connect(SLOT)
          .send(requestText('GET /a', ...upgrade))
          .response()
      ).status,
      403,
    );
  });

  test('beside a denied tool, a request to another API still gets the item that would allow it', async () => {
    await apply(['GET'], ['/sse tool delete_*']);
    const { body, request } = await send('POST /notes', JSON_TYPE, '{"title":1}');
    assert.match(body, /weir\.egress: api:\d+ POST \/notes\r/);
    assert.equal(request.body, undefined);
  });

  test("at the server's own address, a denied tool is denied for any host", async () => {
    const filter = await apply(['/.*'], ['/sse tool a']);
    const denied = filter.denied!.map(({ rule, match }) => ({
      rule,
      match: { ...match, name: 'other', anyHost: true as const },
    }));
    await rig.engine.apply([
      { number: SLOT, kind: 'http', egress: { filter: { ...filter, denied }, isAudited: false } },
    ]);
    assert.equal((await send('POST /b', JSON_TYPE, call('a'))).status, 403);
    assert.equal((await send('POST /b', JSON_TYPE, call('b'))).status, 200);
  });

  test('as many denied operations as a label can have fit into the proxy', async () => {
    for (const entry of [
      '/api/graphql# mutation merge#|close*',
      '/mcp# tool delete#_*',
      '/acme/app#.git/git-receive-pack push main',
    ]) {
      await apply(
        ['/.*'],
        Array.from({ length: 16 }, (_, at) => entry.replaceAll('#', String(at))),
      );
      assert.equal((await send('POST /a', JSON_TYPE, call('search'))).status, 200, entry);
    }
  });
});

function post(path: string, body: string): string {
  return requestText(`POST ${path}`, `Content-Length: ${body.length}`) + body;
}
