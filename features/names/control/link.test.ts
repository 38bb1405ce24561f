import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { Listeners, silentLog } from '../../../base/core/index.ts';
import { until } from '../../../base/core/wait.test-support.ts';
import { DescriptorSocket } from '../../../base/kernel/index.ts';
import type { ProxyProcess } from '../../../base/process/index.ts';
import { ManualSupervisor } from '../../../base/process/process.test-support.ts';
import { FrameReader } from '../resolver/frames.ts';
import { controlSocket, type ToAgent, type ToResolver } from '../resolver/protocol.ts';
import { ResolverLink } from './link.ts';

const PID = 7;

/** Returns a connected link. The test plays the resolver with `send` and `received`, which leaves out the pings. */
async function openLink(context: TestContext, reply: () => Promise<unknown>) {
  context.mock.method(DescriptorSocket, 'connect', () => ({ close: () => {} }));
  const folder = temporaryFolder();
  const server = createServer().listen(join(folder, controlSocket(PID)));
  const accepted = once(server, 'connection');
  const process = {
    pid: PID,
    onReady: new Listeners(),
    path: (name: string) => join(folder, name),
    start: async () => {},
    close: async () => void server.close(),
  } as unknown as ProxyProcess;
  const supervisor = new ManualSupervisor();
  const link = new ResolverLink({
    process,
    isRunning: false,
    readLog: () => {},
    reply,
    supervisor,
    log: silentLog,
  });
  context.after(() => link.close());
  link.want(true);
  link.serve();
  await supervisor.tick();
  const [socket] = (await accepted) as [Socket];
  context.after(() => socket.destroy());
  const [frames, received] = [new FrameReader(), [] as ToResolver[]];
  socket.on('data', (bytes: Buffer) =>
    received.push(...frames.add(bytes).filter(({ type }) => type !== 'ping')),
  );
  const send = (message: ToAgent): void => void socket.write(`${JSON.stringify(message)}\n`);
  send({ type: 'hello', items: [] });
  return { link, send, received };
}

test('changes between the making and the sending of a reply reach the resolver after it, in one message', async (context) => {
  const value = { replicas: ['10.0.1.1'] };
  const { link, send, received } = await openLink(context, async () => {
    for (const key of ['db', '10.0.1.1']) link.outdate(key);
    return value;
  });
  send({ type: 'ask', id: 1, topic: 'remote', client: '10.0.0.1', name: 'db' });
  await until('the resolver has both messages', () => received.length >= 2);
  assert.deepEqual(received, [
    { type: 'reply', id: 1, value },
    { type: 'outdated', keys: new Set(['db', '10.0.1.1']) },
  ]);
});
