import assert from 'node:assert/strict';
import { stat, writeFile } from 'node:fs/promises';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, listenOnSocket } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { type FlowEvent, Monitor, monitorRoutes } from '../../observe/index.ts';
import { sampleApi } from './sample.test-support.ts';

const event = {
  type: 1,
  reason: 133,
  source: '10.0.0.1',
  destination: '10.0.0.2',
  sourceEndpoint: 1,
  destinationEndpoint: 2,
  revision: 1,
};
const rest = {
  time: 0n,
  direction: 1,
  match: 0,
  ifindex: 1,
  length: 60,
  sourceIdentity: 0,
  destinationIdentity: 0,
  rule: 0,
};
const header = {
  sourcePort: 1,
  destinationPort: 2,
  protocol: 17,
  tcpFlags: 0,
  ctState: 0,
  icmpType: 0,
  icmpCode: 0,
  service: '::',
  audit: 0,
};
const drop: FlowEvent = { ...rest, ...event, ...header };

interface TestServer extends AsyncDisposable {
  path: string;
  monitor: Monitor;
  close(): Promise<void>;
  open(query?: string): Promise<IncomingMessage>;
}

/** Serves the API on its own socket, with a real monitor. */
async function startServer(): Promise<TestServer> {
  const folder = temporaryFolder();
  const path = join(folder, 'run', 'weir.sock');
  const monitor = new Monitor({
    container: () => undefined,
    partyAt: () => ({ endpoint: 0, identity: 2 }),
    serviceName: () => undefined,
    dnsNames: () => [],
    isEncrypted: () => false,
    lastContainer: () => undefined,
    identityLabels: () => [],
    ruleLabels: () => [],
    defaultDeny: () => [],
    proxyDenial: () => [],
    ruleLog: () => undefined,
    interfaceName: () => 'weir1',
    dropReason: () => 'Policy denied',
    wallTime: () => BigInt(Date.UTC(2026, 0, 2, 3, 4, 5)) * 1_000_000n,
  });
  const state = sampleApi(
    monitorRoutes({ subscribe: (filter, sink) => monitor.subscribe(filter, sink, 10) }),
  );
  const listener = await listenOnSocket(state.app, path);
  return {
    path,
    monitor,
    close: () => listener.close(),
    open: (query = '') =>
      new Promise((resolve, reject) => {
        get({ socketPath: path, path: `/v1/monitor${query}`, agent: false }, resolve).on('error', reject);
      }),
    [Symbol.asyncDispose]: () => listener.close(),
  };
}

async function read(stream: IncomingMessage, records: number): Promise<api.MonitorRecord[]> {
  let text = '';
  for await (const chunk of stream) {
    text += String(chunk);
    if (text.split('\n').length > records) break;
  }
  return text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as api.MonitorRecord);
}

test('streams filtered events as JSON lines and removes the subscription when the client disconnects', async () => {
  await using server = await startServer();
  const stream = await server.open('?type=drop,trace&from=1');
  assert.equal(stream.headers['content-type'], 'application/x-ndjson');
  for (let i = 0; i < 3; i++) {
    server.monitor.publish({ ...drop, length: i });
    server.monitor.publish({ ...drop, sourceEndpoint: 9 });
    server.monitor.publish({ ...drop, type: 5 });
  }
  const seen = await read(stream, 3);
  assert.deepEqual(
    seen.map((record) => record.type === 'drop' && record.length),
    [0, 1, 2],
  );
  await eventually(() => assert.ok(server.monitor.readers === 0));
});

test('a client that does not read gets the number of lost events, and memory usage stays bounded', async () => {
  await using server = await startServer();
  const stream = await server.open();
  stream.pause();
  const sent = 20_000;
  for (let i = 0; i < sent; i++) {
    server.monitor.publish(drop);
    if (i % 500 === 0) await sleep(0);
  }
  let flows = 0;
  let lost = 0;
  let text = '';
  for await (const chunk of stream) {
    const lines = (text + String(chunk)).split('\n');
    text = lines.pop()!;
    for (const line of lines) {
      const record = JSON.parse(line) as api.MonitorRecord;
      if (record.type === 'lost') lost += record.count;
      else flows += 1;
    }
    if (flows + lost === sent) break;
  }
  assert.ok(lost > 0);
  assert.equal(flows + lost, sent);
});

test('the stream ends when the agent stops', async () => {
  const server = await startServer();
  const stream = await server.open();
  const ended = new Promise((resolve) => stream.on('error', resolve).on('end', resolve).resume());
  await server[Symbol.asyncDispose]();
  await ended;
});

test('only root can open the socket; it replaces an unused one but not one in use', async () => {
  await using server = await startServer();
  assert.equal((await stat(server.path)).mode & 0o777, 0o600);
  await assert.rejects(
    listenOnSocket(() => {}, server.path),
    { code: 'SOCKET_IN_USE' },
  );
  const stale = `${server.path}2`;
  await writeFile(stale, '');
  const listener = await listenOnSocket(() => {}, stale);
  await listener.close();
  await assert.rejects(
    listenOnSocket(() => {}, join(server.path, 'x')),
    { code: 'SOCKET_FAILED' },
  );
});
