/** The page's server in this process, before an agent with prepared responses. test/api/page.test.ts runs the real ones. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingMessage, request, type RequestOptions, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { type Answers, refuse, withCommands } from '../../../base/command/fake-agent.test-support.ts';
import { createApp } from './app.ts';

const SESSION = 'GET /v1/page/session';
const COOKIE = { cookie: `weir-login=${'a'.repeat(43)}` };

async function serve(context: TestContext, answers: Answers = {}, url?: string) {
  const agent = await withCommands(() => {}).fakeAgent(answers);
  const server = createApp(agent.socket, { url, proxies: [] }).listen(0, '127.0.0.1');
  context.after(() => {
    server.close().closeAllConnections();
    return agent[Symbol.asyncDispose]();
  });
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  /** Resolves to the status and the body. */
  const ask = async (path: string, options: RequestOptions = { headers: COOKIE }): Promise<string> => {
    const sent = request({ host: '127.0.0.1', port, path, agent: false, ...options }).end();
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    return `${response.statusCode} ${await text(response)}`;
  };
  return { agent, ask };
}

test('the files answer HEAD, also under the name localhost', async (context) => {
  const { ask } = await serve(context);
  assert.equal(await ask('/', { method: 'HEAD', headers: { host: 'localhost:8480' } }), '200 ');
});

test('a session names the container from which its request has come, and no other', async (context) => {
  const endpoints = [{ containerName: 'web', ipv4: '10.210.0.2' }];
  const { ask } = await serve(context, { [SESSION]: { role: 'admin' }, 'GET /v1/endpoints': endpoints });
  assert.equal(await ask('/session'), '200 {"role":"admin","hasLogin":true}');
  endpoints.push({ containerName: 'proxy', ipv4: '127.0.0.1' });
  assert.equal(await ask('/session'), '200 {"role":"admin","hasLogin":true,"proxy":"proxy"}');
});

test('an agent that fails or does not answer is an error, and not the end of a login', async (context) => {
  const answers: Answers = { [SESSION]: refuse(500, { code: 'INTERNAL', message: 'it has failed' }) };
  const { ask } = await serve(context, answers);
  assert.match(await ask('/session'), /^500 it has failed/);
  answers[SESSION] = (response: ServerResponse) => response.destroy();
  assert.match(await ask('/session'), /^502 /);
});

test('without a cookie, neither a session, a logout nor a call reaches the agent', async (context) => {
  const { agent, ask } = await serve(context);
  assert.match(await ask('/session', {}), /^200 /);
  assert.match(await ask('/logout', { method: 'POST', headers: { 'weir-page': '1' } }), /^200 /);
  assert.deepEqual([await ask('/v1/status', {}), agent.requests], ['401 log in first\n', []]);
});

test('a logout succeeds if the login has ended already', async (context) => {
  const ended = refuse(401, { code: 'LOGIN_REQUIRED', message: 'log in' });
  const { ask } = await serve(context, { 'DELETE /v1/page/session': ended });
  const headers = { ...COOKIE, 'weir-page': '1' };
  assert.equal(await ask('/logout', { method: 'POST', headers }), '200 {"role":null,"hasLogin":true}');
});

test('a path for reading is not served with POST', async (context) => {
  const { ask } = await serve(context, { [SESSION]: {}, 'GET /v1/status': {} });
  assert.match(
    await ask('/v1/status', { method: 'POST', headers: { ...COOKIE, 'weir-page': '1' } }),
    /^404 /,
  );
});

test('the page gets a base only below a prefix', async (context) => {
  const [plain, below] = [await serve(context), await serve(context, {}, 'https://weir.example/weir/')];
  assert.doesNotMatch(await plain.ask('/'), /<base /);
  assert.match(await below.ask('/weir/'), /<base href="\/weir\/"/);
});
