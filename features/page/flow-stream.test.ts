import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { Client } from '../../base/command/index.ts';
import { streamFlows } from './flow-stream.ts';

test('a stream without flows gets empty lines, and asks nginx not to buffer it', async (context) => {
  await using agent = await withCommands().fakeAgent({ 'GET /v1/version': {}, 'POST /v1/flows': () => {} });
  const server = createServer(
    (_request, response) => void streamFlows(new Client(agent.socket), response, 1).catch(() => {}),
  );
  context.after(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const [response] = (await once(get({ host: '127.0.0.1', port, agent: false }), 'response')) as [
    IncomingMessage,
  ];
  assert.match(String((await once(response, 'data'))[0]), /^\n+$/);
  assert.equal(response.headers['x-accel-buffering'], 'no');
  response.destroy();
});
