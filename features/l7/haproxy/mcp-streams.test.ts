import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { RequestRecord } from '../engine.ts';
import { McpStreams } from './mcp-streams.ts';

const STREAM = 'front addr=10.210.0.2:4000\n addr=192.0.2.1:80\n meth=1 status=200 flags=0\n';
/** The source and the details of each session. Only the first two are streams of the client to the server. */
const SESSIONS = [
  ['10.210.0.2', STREAM],
  ['unix', STREAM],
  ['10.210.0.3', STREAM],
  ['10.210.0.2', STREAM.replace('meth=1', 'meth=3')],
  ['10.210.0.2', STREAM.replace(':80', ':8080')],
];

test("a denied call ends only its client's event streams to that server, once for calls at the same time", async (context) => {
  const folder = temporaryFolder();
  const [path, ended] = [join(folder, 'control.sock'), [] as number[]];
  const answer = (command: string): string => {
    const id = Number(/0x\d+/.exec(command)?.[0]);
    if (command.includes('shutdown')) ended.push(id);
    return (
      SESSIONS[id]?.[1] ??
      SESSIONS.map(([source], at) => `0x${at}: proto=tcp src=${source}:1 fe=a\n`).join('')
    );
  };
  const server = createServer((socket) => socket.once('data', (data) => socket.end(answer(String(data)))));
  context.after(() => server.close());
  await once(server.listen(path), 'listening');
  const record = sketchOf<RequestRecord>({
    client: { address: '10.210.0.2' },
    server: { address: '192.0.2.1', port: 80 },
  });
  const streams = new McpStreams();
  await Promise.all([streams.end(path, record), streams.end(path, record)]);
  assert.deepEqual(ended, [0, 1]);
  await streams.end(path, record);
  assert.deepEqual(ended, [0, 1, 0, 1]);
});
