/** The agent's side of the control socket, with a process that only seems to start. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { until } from '../../../base/core/wait.test-support.ts';
import { ManualSupervisor, recordingLog } from '../../../base/process/process.test-support.ts';
import { ProxyProcess, workFolder } from '../../../base/process/index.ts';
import { controlSocket } from './control.ts';
import { openKafka } from './engine.ts';

const RELOADED = '{"reloaded":true}\n';

/** The proxy has the ID of this process or of its parent, and answers each line with `reply`. */
async function setUp(context: TestContext) {
  const folder = temporaryFolder();
  const proxy = { pid: process.pid, reply: RELOADED, sockets: [] as Socket[] };
  mkdirSync(workFolder(folder));
  for (const pid of [process.pid, process.ppid]) {
    const server = createServer((socket) => {
      proxy.sockets.push(socket.on('data', () => socket.write(proxy.reply)));
      context.after(() => socket.destroy());
    });
    context.after(() => server.close());
    await once(server.listen(join(workFolder(folder), controlSocket(pid))), 'listening');
  }
  const steps: string[] = [];
  context.mock.getter(ProxyProcess.prototype, 'pid', () => proxy.pid);
  context.mock.method(ProxyProcess.prototype, 'write', () => {});
  for (const method of ['start', 'stop', 'close'] as const)
    context.mock.method(ProxyProcess.prototype, method, async () => void steps.push(method));
  const engine = openKafka({
    ...{ folder, namespace: '', recordsValues: false, threads: 1 },
    ...{ supervisor: new ManualSupervisor(), log: recordingLog() },
  });
  const closed = (at: number) =>
    until('the end of the connection', () => proxy.sockets[at]?.destroyed === true);
  return { engine, proxy, steps, closed };
}

test('updates share one connection, until it ends or another process serves', async (context) => {
  const { engine, proxy, steps, closed } = await setUp(context);
  for (let count = 0; count < 2; count++) await engine.apply([]);
  assert.equal(proxy.sockets.length, 1);
  proxy.sockets[0]!.end();
  await closed(0);
  await engine.apply([]);
  proxy.pid = process.ppid;
  await engine.apply([]);
  await closed(1);
  assert.deepEqual([proxy.sockets.length, new Set(steps)], [3, new Set(['start'])]);
});

test('a proxy that cannot load its rules is replaced', async (context) => {
  const { engine, proxy, steps } = await setUp(context);
  proxy.reply = '{"reloaded":true,"error":"the port is taken"}\n';
  await engine.apply([]);
  assert.deepEqual(steps, ['start', 'stop', 'start']);
});

test('records and losses are passed on, and a line that is cut off is ignored', async (context) => {
  const { engine, proxy } = await setUp(context);
  const reported: unknown[] = [];
  engine.onRequest.add(({ time }) => reported.push(`record ${time}`));
  engine.onLost.add((count) => reported.push(`lost ${count}`));
  proxy.reply = `{"records":[{"time":1}],"lost":0}\n{"records":[\n{"records":[],"lost":2}\n${RELOADED}`;
  await engine.apply([]);
  assert.deepEqual(reported, ['record 1', 'lost 2']);
});

for (const how of ['stop', 'close'] as const)
  test(`a ${how} of the engine reaches its process, and ends the connection`, async (context) => {
    const { engine, steps, closed } = await setUp(context);
    await engine.apply([]);
    await engine[how]();
    await closed(0);
    assert.deepEqual(steps, ['start', how]);
  });
