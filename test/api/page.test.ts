/** The permanent page with its real server process. The tests share one host, and run in their order. */
// past the index: the test compares what the agent admits with the lists of the feature
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { Client, type CommandError } from '../../base/command/index.ts';
import { type api, type OperationId, OPERATIONS } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { CHANGES, READS } from '../../features/page/index.ts';
import { CHANGE_OPERATIONS, READ_OPERATIONS } from '../../features/page/operations.ts';
import { ADMIN, type Answer, ask, cookieOf, open, PageHost, type Question, VIEWER } from './page-host.ts';

const CUT = { containers: ['web'] };
const host = new PageHost();
let admin: string, viewer: string;

before(() => host.start());
after(() => host[Symbol.asyncDispose]());

const page = (path: string, question?: Question): Promise<Answer> => ask(host.url + path, question);
const statusOf = async (path: string, question?: Question): Promise<unknown> =>
  (await page(path, question)).status;
const logIn = (password: string, headers = {}): Promise<Answer> =>
  page('login', { body: { password }, headers });

/** Calls the agent on the socket of the page's server. Resolves to the code of the error, or to "ok". */
function callAgent(cookie: string, operation: OperationId, call: object = {}): Promise<string | undefined> {
  const headers = { 'weir-token': cookie.split('=')[1] ?? '', 'weir-client': '127.0.0.1' };
  return new Client(join(host.folder, 'page/api.sock'), headers).call(operation, { id: '1', ...call }).then(
    () => 'ok',
    ({ code }: CommandError) => code,
  );
}

test('the page does not listen without a password, and a busy port is a line of the status', async () => {
  assert.deepEqual(await host.status(), {
    state: 'warning',
    message: 'the page is not served: it needs a login (run weir ui password)',
  });
  assert.match(
    (await host.weir('ui password', 'short\n')).err,
    /must have at least 12 characters \[weir help PASSWORD_REFUSED]\n$/,
  );
  await assert.rejects(page(''), { code: 'ECONNREFUSED' });
  const other = createServer().listen(host.port, '127.0.0.1');
  await once(other, 'listening');
  const { out } = await host.weir('ui password', `${ADMIN}\n`).finally(() => other.close());
  assert.match(out, /^password set\nthe page is not served: cannot listen on [\d.:]+: the port is in use/);
  assert.equal((await host.reports(/^the page is served on 127/)).state, 'ok');
});

test('without a visitor, the page has no process, and the first request starts one', async () => {
  await until('the server has ended', () => Number.isNaN(host.pid));
  assert.equal((await host.status()).state, 'ok');
  assert.equal(await statusOf('session'), 200);
});

test("the page's server runs as its own user, without capabilities", () => {
  const status = readFileSync(`/proc/${host.pid}/status`, 'utf8');
  for (const line of [/^Uid:(\t65524){4}$/m, /^Gid:(\t65524){4}$/m, /^Groups:\s*$/m, /^NoNewPrivs:\t1$/m])
    assert.match(status, line);
  assert.equal(status.match(/^Cap\w+:\t0+$/gm)?.length, 5);
  const { uid, mode } = statSync(join(host.folder, 'page/api.sock'));
  assert.deepEqual([uid, mode & 0o777], [65_524, 0o600]);
});

test('without a login, the page serves its files and nothing else', async () => {
  for (const file of ['', 'index.html', 'app.js', 'style.css', 'licenses.txt'])
    assert.equal(await statusOf(file), 200);
  assert.match(String((await page('')).headers['content-security-policy']), /frame-ancestors 'none'/);
  for (const cookie of ['', `weir-login=${'a'.repeat(43)}`]) {
    assert.equal((await page('session', { cookie })).text, '{"role":null,"hasLogin":true}');
    for (const path of [...READS.keys(), 'v1/flows', 'v1/secrets'])
      assert.equal(await statusOf(`${path}?name=web`, { cookie }), 401, path);
    for (const path of CHANGES.keys())
      assert.equal(await statusOf(path, { cookie, body: { revision: 1 } }), 401, path);
  }
  assert.deepEqual(host.calls, []);
});

test("an admin's change has the page, the login and the client as its origin", async () => {
  const wrong = await logIn('wrong');
  assert.deepEqual([wrong.status, wrong.text], [401, 'wrong password\n']);
  const answer = await logIn(ADMIN, { 'x-forwarded-for': '192.0.2.9' });
  assert.equal(answer.text, '{"role":"admin","hasLogin":true}');
  assert.match(answer.headers['set-cookie']![0]!, /^weir-login=.*; Path=\/; .*HttpOnly; SameSite=Lax$/);
  admin = cookieOf(answer);
  assert.equal(await statusOf('v1/cuts', { cookie: admin, body: CUT }), 200);
  const [{ id }] = JSON.parse((await host.weir('ui logins -o json')).out) as [api.PageLogin];
  assert.deepEqual(host.audited.at(-1), {
    origin: 'page',
    login: { id, role: 'admin' },
    client: '127.0.0.1',
    event: 'cut',
  });
  assert.equal(host.calls.at(-1)?.user, `page (login ${id} from 127.0.0.1)`);
});

test('a bad request to the page gets one line, which does not quote a password', async () => {
  for (const body of ['{"password": PLANTED}', '{"PLANTED": ""}', '[]', '', `"${'a'.repeat(9000)}"`]) {
    const answer = await page('login', { body });
    assert.match(`${answer.status} ${answer.text}`, /^4(00|13) (?!.*PLANTED).+\n$/);
  }
  assert.equal(await statusOf('v1/policy/trace?request=%7B', { cookie: admin }), 400);
  assert.equal(await statusOf('v1/secrets', { cookie: admin }), 404);
});

test('a read-only login can read, and changes nothing', async () => {
  await host.weir('ui password --read-only', VIEWER);
  viewer = cookieOf(await logIn(VIEWER));
  assert.equal((await page('v1/status', { cookie: viewer })).text, '{"operation":"getStatus"}');
  host.calls.length = 0;
  for (const path of CHANGES.keys())
    assert.equal(await statusOf(path, { cookie: viewer, body: { revision: 1, on: true } }), 403, path);
  assert.deepEqual(host.calls, []);
});

test('a request from another site or for another host name is refused, even with the cookie', async () => {
  const foreign = [
    { origin: 'http://127.0.0.1:1' },
    { origin: 'null' },
    { 'sec-fetch-site': 'same-site' },
    { host: `other.example:${host.port}` },
  ];
  for (const headers of foreign) assert.equal(await statusOf('v1/status', { cookie: admin, headers }), 403);
  for (const headers of [...foreign, { 'weir-page': '' }])
    for (const path of ['v1/cuts', 'login', 'logout'])
      assert.equal(await statusOf(path, { cookie: admin, headers, body: CUT }), 403);
  assert.deepEqual(host.calls, []);
  assert.equal(await statusOf('', { headers: { 'sec-fetch-site': 'cross-site' } }), 200);
  const headers = { origin: host.url.slice(0, -1), 'sec-fetch-site': 'same-origin' };
  assert.equal(await statusOf('v1/cuts', { cookie: admin, headers, body: CUT }), 200);
});

test('without TLS, the cookie of a login does not work from another address', async () => {
  assert.equal(await statusOf('v1/status', { cookie: admin, localAddress: '127.0.0.2' }), 401);
});

test("on its socket, the page's server reaches no other operation, and none without a login", async () => {
  host.calls.length = 0;
  const listed = [...READ_OPERATIONS, ...CHANGE_OPERATIONS];
  for (const operation of listed) assert.notEqual(await callAgent('', operation), 'ok', operation);
  for (const operation of Object.keys(OPERATIONS) as OperationId[])
    if (!listed.includes(operation) && !operation.endsWith('PageSession'))
      assert.notEqual(await callAgent(admin, operation), 'ok', operation);
  assert.deepEqual(host.calls, []);
});

test("the agent refuses the page's server force, other block lists, and turning bridges off", async () => {
  const refused: [OperationId, object][] = [
    ['editBlockList', { id: 'manual', query: { force: true } }],
    ['editBlockList', { id: 'manual', query: { inbound: true } }],
    ['editBlockList', { id: 'other' }],
    ['getBlockList', { id: 'other' }],
    ['setBridges', { body: { on: false } }],
    ['revertPolicy', { query: { revision: 1, force: true } }],
  ];
  for (const [operation, call] of refused)
    assert.equal(await callAgent(admin, operation, call), 'PAGE_FORBIDDEN');
  assert.equal(await callAgent(admin, 'editBlockList', { id: 'manual' }), 'ok');
  assert.equal(await callAgent(admin, 'setBridges', { body: { on: true } }), 'ok');
  assert.equal(await callAgent(admin, 'revertPolicy', { query: { revision: 1 } }), 'ok');
  assert.deepEqual(host.calls.at(-1)?.query, { revision: 1, undo: true });
});

test('a POST starts no stream of flows', async () => {
  assert.equal(await statusOf('v1/flows', { cookie: viewer, body: {} }), 404);
});

test('a stream of flows ends with its login', async () => {
  const stream = await open(`${host.url}v1/flows`, { cookie: viewer });
  await until('the agent streams', () => host.streams.length === 1);
  const { id } = (JSON.parse((await host.weir('ui logins -o json')).out) as api.PageLogin[])[1]!;
  assert.equal((await host.weir('ui logout')).code, 2);
  assert.equal((await host.weir(`ui logout ${id}`)).out, '1 login ended\n');
  await text(stream);
  assert.match((await host.weir(`ui logout ${id}`)).err, /the page has no login/);
  assert.equal(await statusOf('v1/status', { cookie: viewer }), 401);
});

test("the page's server is restarted after a crash, which the status shows", async () => {
  process.kill(host.pid, 'SIGKILL');
  assert.equal((await host.reports(/is served .* after a restart: .*SIGKILL/)).state, 'warning');
  assert.equal(await statusOf('v1/status', { cookie: admin }), 200);
});

test('behind a proxy, the page takes its prefix, its origin and the address of the client from the settings', async () => {
  await host.start({ pageUrl: 'https://weir.example/weir/', pageProxies: ['127.0.0.1'] });
  await host.reports(/is served/);
  const headers = {
    host: 'weir.example',
    origin: 'https://weir.example',
    'x-forwarded-for': '192.0.2.8, 192.0.2.9',
  };
  for (const path of ['weir/v1/status', 'v1/status'])
    assert.equal(await statusOf(path, { cookie: `__Secure-${admin}`, headers }), 200);
  assert.equal((await page('weir')).headers.location, '/weir/');
  assert.match((await page('')).text, /<base href="\/weir\/"/);
  const answer = await logIn(ADMIN, headers);
  assert.match(answer.headers['set-cookie']![0]!, /^__Secure-weir-login=.*; Path=\/weir\/; .*; Secure;/);
  assert.equal(host.audited.at(-1)?.['client'], '192.0.2.9');
  const cookie = cookieOf(answer);
  assert.equal(await statusOf('logout', { cookie, body: {} }), 200);
  assert.equal(await statusOf('v1/status', { cookie }), 401);
});

test('a flood of logins is refused by the server, only for its address', async () => {
  const flood = { body: '[]', headers: { 'x-forwarded-for': '192.0.2.66' } };
  const statuses = await Promise.all(Array.from({ length: 61 }, () => statusOf('login', flood)));
  assert.ok(statuses.includes(429));
  assert.equal(await statusOf('login', { body: '[]' }), 400);
});

test('the page stops listening when its last password is removed', async () => {
  await host.weir('ui password --remove --read-only');
  assert.match(
    (await host.weir('ui password --remove')).out,
    /^password removed\n1 login ended\n.*needs a login/,
  );
  await assert.rejects(page(''), { code: 'ECONNREFUSED' });
});
