import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { listenForDocker } from './plugin-socket.ts';

const CALLS = 12;
/** Longer than the time that a stopping agent leaves to clients which are about to connect. */
const BUSY_MS = 25;

const REQUEST = 'POST /NetworkDriver.Join HTTP/1.1\r\nHost: weir\r\nContent-Length: 2\r\n\r\n{}';

/** Sends the calls and ends, while this process is blocked. So they all wait in the socket's backlog. */
const CLIENT = `
  let left = ${CALLS};
  for (let count = left; count > 0; count--)
    require('node:net').connect(process.argv[1]).write(process.argv[2], () => --left === 0 && process.exit());`;

function socketPath(): string {
  return join(temporaryFolder(), 'weir.sock');
}

test('a busy agent that stops still takes every call that waits in the backlog of its socket', async () => {
  const path = socketPath();
  let accepted = 0;
  const accept = (): void => {
    accepted++;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BUSY_MS);
  };
  const listener = await listenForDocker((_, response) => response.end('{}'), path, {
    accept,
    close: () => {},
  });
  execFileSync(process.execPath, ['-e', CLIENT, path, REQUEST]);
  await listener.close();
  assert.equal(accepted, CALLS);
});

test('an agent that stops answers a slow dockerd, which has connected but not sent its call yet', async () => {
  const path = socketPath();
  const listener = await listenForDocker((_, response) => response.end('{}'), path);
  const client = connect(path);
  const [closed, response] = [listener.close(), text(client)];
  await until('the socket is gone', () => !existsSync(path));
  await sleep(4 * BUSY_MS);
  client.write(REQUEST);
  assert.match(await response, /^HTTP\/1.1 200/);
  await closed;
});
