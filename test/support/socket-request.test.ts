import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { socketRequest } from './socket-request.ts';

test('a request gets its response although the server closes its idle connections at that moment', async (context) => {
  const folder = temporaryFolder();
  const socketPath = join(folder, 'api.sock');
  const used = new Set<Socket>();
  const server = createServer(({ socket }, response) => {
    if (used.has(socket)) socket.destroy();
    else response.end('ok');
    used.add(socket);
  });
  context.after(() => server.close().closeAllConnections());
  await once(server.listen(socketPath), 'listening');
  for (const path of ['/first', '/second']) {
    assert.equal(await text(await socketRequest(socketPath, path)), 'ok');
    await nextTurn(); // Node would now keep the connection for the next request.
  }
});
