/** The responses to denied requests of git, MCP and GraphQL, in the real proxy with its checker, and with the real git. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, describe, test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { packets } from '../../features/l7/checker/bodies.test-support.ts';
import { DeclaredRules, parseRequest } from '../../policy/index.ts';
import { ENGINE, httpSide, portOf, ProxyRig, requestText, SERVER } from '../api/requests-rig.ts';
import { Clients, resolved, serveTls, siteSlot, world } from '../api/requests-sites-rig.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();
const [SLOT, SITE] = [2, 513];
const rig = await ProxyRig.start([SLOT, SITE]);
const clients = new Clients();
const folder = temporaryFolder();
after(() => (clients.close(), rig[Symbol.asyncDispose]()));
await rig.reopen({ roots: () => world.root });

const GIT = { cwd: folder, env: { PATH: process.env['PATH'], HOME: folder } };
const git = (words: string): Buffer =>
  execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@a', ...words.split(' ')], GIT);
git('init -q -b main');
git('init -q -b main --bare remote');
git('commit -q --allow-empty -m small');
writeFileSync(join(folder, 'large'), randomBytes(3_000_000));
for (const words of ['checkout -qb large', 'add large', 'commit -qm large']) git(words);

/** The lengths of the bodies that have reached the server. */
const posted: number[] = [];
await rig.serve(
  SLOT,
  createServer((request, response) => {
    if (request.method === 'POST')
      return void text(request).then(({ length }) => (posted.push(length), response.end()));
    if (request.url === '/sse') return void response.write('event: endpoint\n\n');
    response.setHeader('content-type', 'application/x-git-receive-pack-advertisement');
    const refs = git('receive-pack --stateless-rpc --advertise-refs remote').toString();
    response.end(packets('# service=git-receive-pack\n') + refs);
  }),
);

const side = (...entries: string[]) => httpSide(entries.flatMap((entry) => parseRequest(entry).http ?? []));
const allow = (...entries: string[]): Promise<void> =>
  rig.engine.apply([{ number: SLOT, kind: 'http', egress: side(...entries) }]);

/** Returns what git prints for a push that must fail. */
function push(...refs: string[]): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile('git', ['push', `http://${SERVER}:${portOf(SLOT)}/app`, ...refs], GIT, (error, _, stderr) =>
      error === null ? reject(new Error(stderr)) : resolve(stderr),
    ),
  );
}

const MCP = 'application/json, text/event-stream';
const call = (name: string, data = ''): string =>
  JSON.stringify({ method: 'tools/call', params: { name, data }, jsonrpc: '2.0', id: 7 });

function post(path: string, accept: string, body: string, ...headers: string[]): string {
  const all = [`Accept: ${accept}`, 'Content-Type: application/json', `Content-Length: ${body.length}`];
  return requestText(`POST ${path}`, ...all, ...headers) + body;
}

const send = (...parts: Parameters<typeof post>) =>
  rig
    .connect(SLOT)
    .send(post(...parts))
    .response();

describe('refusals', { skip: ENGINE === 'envoy' && 'Envoy refuses rules on operations' }, () => {
  test('git prints each rejected ref with the allowed ones, also for a large push, and the record is a denial', async () => {
    await allow('GET', 'POST /app/git-receive-pack push agent/*', 'POST /app/git-receive-pack delete tmp');
    const reason = '(denied by weir; allowed: push agent/*, or delete tmp)';
    const small = await push('main', 'main:agent/a');
    assert.ok(small.includes(`! [remote rejected] main -> main ${reason}`), small);
    assert.ok(small.includes(`! [remote rejected] main -> agent/a ${reason}`), small);
    assert.match(small, /^remote: weir: the egress rules .* \(push main\|agent\/a\)/m);
    assert.equal((await rig.record(({ verdict }) => verdict === 'denied')).direction, 'egress');
    const large = await push('large');
    assert.ok(large.includes(`! [remote rejected] large -> large ${reason}`), large);
    assert.deepEqual(posted.splice(0), ['0000'.length]);
  });

  test('git prints the entry of --deny that a push matches, as it is written', async () => {
    const entry = String.raw`a.example:80 /(app|%s"'\$A)/git-receive-pack push large`;
    const [rule] = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of([`weir:egress-deny=${entry}`]);
    const denied = [{ rule: 1, match: { ...rule!.denies!.site, anyHost: true as const } }];
    const egress = { filter: { kind: 'http' as const, layers: [], denied }, isAudited: false };
    await rig.engine.apply([{ number: SLOT, kind: 'http', egress }]);
    const output = await push('large');
    assert.ok(output.includes(`large -> large (denied by weir; it matches --deny ${entry})`), output);
    posted.length = 0;
  });

  test('a client of MCP gets an error with its ID, also for a call that is too large to check', async () => {
    await allow('/mcp tool search|read_*');
    for (const [body, message] of [
      [call('drop'), /\(tool drop\)\nAt this path they allow: tool search\|read_\*\nTo allow it/],
      [call('search', 'x'.repeat(500_000)), /larger than 60 KiB/],
    ] as const) {
      const answer = await send('/mcp', MCP, body, 'weir-refusal: git.YQ==.YQ==');
      const { id, error } = JSON.parse(answer.body) as { id: number; error: { message: string } };
      assert.deepEqual([answer.status, id], [200, 7]);
      assert.match(error.message, message);
    }
    assert.deepEqual(posted, []);
  });

  test('a script or a client of the SSE transport gets 403 with the allowed tools', async () => {
    await allow('/mcp tool search');
    const { status, body } = await send('/mcp', '*/*', call('drop'));
    assert.deepEqual([status, /they allow: tool search\r\n/.test(body)], [403, true]);
  });

  test("a client of GraphQL gets 403 with an error, which does not show a server's rules", async () => {
    const errorOf = async (): Promise<string> => {
      const { status, body } = await send('/graphql', 'application/json', '{"query":"mutation { merge }"}');
      assert.equal(status, 403);
      return (JSON.parse(body) as { errors: { message: string }[] }).errors[0]!.message;
    };
    await allow('/graphql query');
    assert.match(await errorOf(), /\(mutation merge\)\nAt this path they allow: query\n/);
    const ofGh = await send('/graphql', 'application/vnd.github.merge-info-preview+json', '{"query":"{"}');
    assert.deepEqual([ofGh.status, ofGh.body.startsWith('{"errors":')], [200, true]);
    await rig.engine.apply([{ number: SLOT, kind: 'http', ingress: side('/graphql query') }]);
    assert.equal(await errorOf(), 'Access denied');
  });

  test('inside TLS, a call to a path without a rule gets its error, and a plain 403 without the checker', async () => {
    const { seen } = await serveTls(rig, SITE, { pem: await world.sign('api.test') });
    const headers = [{ secret: 'key', name: 'Authorization', value: 'key' }];
    await rig.engine.apply([
      siteSlot(SITE, { names: [await resolved('api.test')], egress: side('GET'), headers }),
    ]);
    const talk = await clients.talk(SITE, 'api.test');
    const request = post('/mcp', MCP, call('drop'), 'Host: api.test', 'weir-answered: |1|');
    assert.match((await talk.send(request).response()).body, /^\{"jsonrpc":"2.0","id":7,"error"/);
    const { verdict, secrets } = await rig.record(({ serverName }) => serverName === 'api.test');
    assert.deepEqual([verdict, secrets], ['denied', undefined]);
    assert.equal(await talk.status('GET /next', 'Host: api.test'), 200);
    const session = await clients.session(SITE, 'api.test');
    const stream = session.request({ ':method': 'POST', ':path': '/mcp', accept: MCP });
    assert.match(await text(stream.end(call('drop'))), /"id":7,"error"/);
    const events = (await clients.talk(SITE, 'api.test')).send(requestText('GET /sse', 'Host: api.test'));
    await events.read(/endpoint/);
    const python = post('/messages', '*/*', call('drop'), 'Host: api.test', 'User-Agent: python-httpx/1');
    assert.equal((await talk.send(python).response()).status, 403);
    await events.read();
    const { pid = 0 } = rig.engine.helper ?? {};
    await rig.engine.close();
    process.kill(pid, 'SIGKILL');
    assert.equal((await talk.send(request).response()).status, 403);
    assert.deepEqual(
      seen.map(({ url }) => url),
      ['/next', '/sse'],
    );
  });
});

describe('the older transport of MCP', { skip: ENGINE === 'envoy' && 'Envoy has no rules on tools' }, () => {
  test("a denied call of Python's SDK ends its event stream, and that of another client does not", async () => {
    await allow('GET /sse', 'POST /messages tool search');
    const stream = rig.connect(SLOT);
    await stream.send(requestText('GET /sse')).read(/endpoint/);
    const marks: unknown[] = [];
    rig.engine.onRequest.add(
      ({ verdict, endsStreams }) => void (verdict === 'denied' && marks.push(endsStreams)),
    );
    for (const agent of ['node', 'python-httpx/0.28.1'])
      assert.equal((await send('/messages', '*/*', call('drop'), `User-Agent: ${agent}`)).status, 403);
    await stream.read();
    assert.deepEqual(marks.slice(-2), [undefined, true]);
  });
});
