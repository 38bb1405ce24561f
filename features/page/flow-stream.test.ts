import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { Client } from '../../base/command/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { streamFlows } from './flow-stream.ts';

// This test is the first, because its mock could not clear the real timer of a stream that is still closing.
test('a stream sends its head before any flow, but only if the agent answers, and nothing after its end', async ({
  mock,
}) => {
  mock.timers.enable({ apis: ['setInterval'] });
  const steps: string[] = [];
  const note = (step: string) => (): never => steps.push(step) as never;
  const response = sketchOf<ServerResponse>({
    ...{ once: () => ({}), writeHead: note('head'), flushHeaders: note('flush') },
    ...{ write: note('write'), end: note('end') },
  });
  const away = sketchOf<Client>({ call: () => Promise.reject(new Error('weir is not running')) });
  await assert.rejects(streamFlows(away, response), /not running/);
  await streamFlows({ call: async () => {}, batches: () => [] } as never, response);
  mock.timers.tick(60_000);
  assert.deepEqual(steps, ['head', 'flush', 'end']);
});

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

test('older denials come once, before the first flow, and a slow browser holds the next records back', async () => {
  const flowAt = (time: string) => ({ type: 'drop', time });
  const [host, lost] = [
    { type: 'host', time: '9' },
    { type: 'lost', time: '1' },
  ];
  async function* batches(_: string, { body }: { body: { until?: string } }): AsyncGenerator<object[]> {
    if (body.until === undefined) yield* [[host], [flowAt('5')], [flowAt('7')]];
    else yield [lost, flowAt('2'), flowAt(body.until)];
  }
  const steps: string[] = [];
  const drain = (): void => {
    steps.push('drain');
    response.emit('drain');
  };
  const response = Object.assign(new EventEmitter(), {
    ...{ writeHead: () => {}, flushHeaders: () => {}, end: () => {} },
    write: (lines: string): boolean => {
      steps.push(lines.match(/\d/g)?.join() ?? '');
      if (steps.length === 1) setImmediate(drain);
      return steps.length > 1;
    },
  });
  await streamFlows({ call: async () => {}, batches } as never, response as never, 3_600_000);
  assert.deepEqual(steps, ['9', 'drain', '2', '5', '7']);
});
