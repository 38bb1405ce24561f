import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { until } from '../../../base/core/wait.test-support.ts';
import { ManualSupervisor } from '../../../base/process/process.test-support.ts';
import { ReplacedLogs } from './replaced.ts';
import { serveSocket } from './runtime.test-support.ts';

/** Follows the process 7. `connections` has its number of clients at each question; after the last, it has none. */
async function follow(context: TestContext, pid: number, ...connections: number[]) {
  const [sockets, lines, supervisor] = [[] as Socket[], [] as string[], new ManualSupervisor()];
  const path = await serveSocket(context, (socket) => {
    sockets.push(socket);
    socket.setEncoding('utf8').on('data', (command: string) => {
      if (command.includes('show events')) socket.write('a request\n');
      if (command.includes('show info'))
        socket.write(`Name: HAProxy\nPid: 7\nCurrConns: ${connections.shift() ?? 0}\nStopping: 1\n\n> `);
    });
  });
  const logs = new ReplacedLogs(supervisor);
  await logs.follow(path, pid, (batch) => lines.push(...batch));
  const closed = () => until('the end of both connections', () => sockets.every((each) => each.destroyed));
  return { logs, supervisor, lines, connections, closed };
}

test('the log of a replaced process is read until that has no clients', async (context) => {
  const { supervisor, lines, connections, closed } = await follow(context, 7, 1, 1, 0);
  await supervisor.tick();
  await closed();
  assert.deepEqual([lines, connections], [['a request'], []]);
});

test('another process on the socket is not followed', async (context) => {
  const { supervisor, closed } = await follow(context, 8);
  await closed();
  assert.equal(supervisor.tasks.size, 0);
});

test('the end of the agent releases a replaced process', async (context) => {
  const { logs, supervisor, closed } = await follow(context, 7, 1);
  await logs.close();
  await closed();
  assert.equal(supervisor.tasks.size, 0);
});
