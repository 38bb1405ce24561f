import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingMessage, request, type RequestOptions, type ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import {
  type Answers,
  type FakeAgent,
  refuse,
  withCommands,
} from '../../base/command/fake-agent.test-support.ts';
import { Client } from '../../base/command/index.ts';
import { addUi } from './cli.ts';
import { type PageServer, servePage } from './local-server.ts';

const { fakeAgent, runWeir } = withCommands(addUi);

async function serve(
  context: TestContext,
  answers: Answers = {},
): Promise<PageServer & { agent: FakeAgent }> {
  const agent = await fakeAgent({ 'GET /v1/version': {}, ...answers });
  const server = await servePage(new Client(agent.socket), 0);
  context.after(() => {
    server.close();
    return agent[Symbol.asyncDispose]();
  });
  return { ...server, agent };
}

async function ask(url: string, options: RequestOptions = {}): Promise<IncomingMessage> {
  const [response] = await once(request(url, { agent: false, ...options }).end(), 'response');
  return response as IncomingMessage;
}

test('the page and its files are served with a Content-Security-Policy', async (context) => {
  const { url } = await serve(context);
  assert.match(url, /^http:\/\/127\.0\.0\.1:\d+\/[\da-f]{32}\/$/);
  for (const file of ['', 'app.js', 'style.css', 'licenses.txt']) {
    const { statusCode, headers } = await ask(url + file);
    assert.equal(statusCode, 200, file);
    assert.match(String(headers['content-security-policy']), /^default-src 'none'; ?script-src 'self';/);
  }
  assert.equal((await ask(url.slice(0, -1))).headers.location, new URL(url).pathname);
});

test('weir ui reports a viewer without a login', async (context) => {
  const { url } = await serve(context);
  assert.equal(await text(await ask(`${url}session`)), '{"role":"viewer","hasLogin":false}');
});

test('without the token or with another Host, nothing is served', async (context) => {
  const { url, port, agent } = await serve(context, { 'GET /v1/status': {} });
  for (const path of ['', 'app.js', 'v1/status', `${'0'.repeat(32)}/v1/status`])
    assert.equal((await ask(`http://127.0.0.1:${port}/${path}`)).statusCode, 403, path);
  for (const host of ['example.test', `localhost.example.test:${port}`])
    assert.equal((await ask(`${url}v1/status`, { headers: { host } })).statusCode, 403, host);
  assert.deepEqual(agent.requests, []);
  assert.equal((await ask(`${url}v1/status`, { headers: { host: 'localhost:8000' } })).statusCode, 200);
});

test('only the listed calls reach the agent, with their own query', async (context) => {
  const { url, agent } = await serve(context, { 'GET /v1/endpoints?scope=cluster': { endpoints: [] } });
  for (const path of ['v1/kvstore', 'v1/cluster/backup', 'v1/policy/', 'constructor'])
    assert.equal((await ask(url + path)).statusCode, 404, path);
  for (const method of ['PUT', 'POST', 'DELETE'])
    assert.equal((await ask(`${url}v1/policy`, { method })).statusCode, 405, method);
  assert.equal(await text(await ask(`${url}v1/endpoints?id=1`)), '{"endpoints":[]}');
  assert.equal(agent.requests.length, 1);
});

test('the history is passed on, with the words on the time that it covers', async (context) => {
  const history = { edges: [], hosts: [{ node: 'a', seconds: 60, reason: 'asked' }], unavailable: [] };
  const { url } = await serve(context, { 'GET /v1/history?seconds=60': history });
  assert.deepEqual(JSON.parse(await text(await ask(`${url}v1/history?seconds=60&scope=local`))), {
    ...history,
    coverage: ['the observations cover the last 1m'],
  });
});

test('of a trace, only the verdict is passed on', async (context) => {
  const { url, agent } = await serve(context, {
    'POST /v1/policy/trace': { verdict: 'denied', lines: ['a rule'] },
  });
  assert.equal(await text(await ask(`${url}v1/policy/trace?request={"dports":[]}`)), '{"verdict":"denied"}');
  assert.deepEqual(agent.requests.at(-1)?.body, { dports: [] });
});

test("flows are passed on, and the agent's stream ends with that of the browser", async (context) => {
  let ended: Promise<unknown> | undefined;
  const follow = (response: ServerResponse): void => {
    ended = once(response, 'close');
    response.write('{"type":"lost","count":1}\n');
  };
  const { url, agent } = await serve(context, { 'POST /v1/flows': follow });
  const stream = await ask(`${url}v1/flows`);
  assert.equal(String((await once(stream, 'data'))[0]), '{"type":"lost","count":1}\n');
  assert.deepEqual(agent.requests.at(-1)?.body, { follow: true, last: 5000 });
  stream.destroy();
  await ended;
});

test('older denials come before the newest flows, and none comes twice', async (context) => {
  const [old, first, next] = ['1', '2', '3'].map((time) => `{"type":"drop","time":"${time}"}\n`);
  const answers = [`${first}${next}`, `${old}${first}`];
  const { url, agent } = await serve(context, {
    'POST /v1/flows': (response: ServerResponse) => response.end(answers.shift()),
  });
  assert.equal(await text(await ask(`${url}v1/flows`)), `${old}${first}${next}`);
  assert.deepEqual(agent.requests.at(-1)?.body, {
    allow: [{ verdict: ['DROPPED', 'AUDIT'] }],
    last: 5000,
    until: '2',
  });
});

test('weir ui refuses a bad or busy port, and ends when it is interrupted', async (context) => {
  const { port, agent } = await serve(context);
  assert.equal((await agent.weir('ui --port 70000')).code, 2);
  assert.match((await agent.weir(`ui --port ${port}`)).err, /cannot listen on port \d+: it is in use/);
  assert.match((await runWeir(['-H', `${agent.socket}.absent`, 'ui'])).err, /not running/);
  const { code, out } = await agent.weir('ui', { interrupted: AbortSignal.abort() });
  assert.deepEqual([code, out.startsWith('http://127.0.0.1:')], [0, true]);
});

test("the agent's error is passed on, and ends a stream of flows that has begun", async (context) => {
  const failure = refuse(500, { code: 'INTERNAL', message: 'it has failed' });
  const { url } = await serve(context, { 'GET /v1/status': failure, 'POST /v1/flows': failure });
  const [status, flows] = [await ask(`${url}v1/status`), await ask(`${url}v1/flows`)];
  assert.match(`${status.statusCode} ${await text(status)}`, /^502 it has failed/);
  assert.deepEqual([flows.statusCode, await text(flows)], [200, '']);
});

test('the list manual is empty until it exists', async (context) => {
  const lists = [{ name: 'downloaded' }];
  const { url } = await serve(context, {
    'GET /v1/block/lists': lists,
    'GET /v1/block/lists/manual': ['entry'],
  });
  assert.equal(await text(await ask(`${url}v1/block/manual`)), '[]');
  lists.push({ name: 'manual' });
  assert.equal(await text(await ask(`${url}v1/block/manual`)), '["entry"]');
});
