import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import type { Answer, Call } from './call.ts';
import { VERSIONS } from './cni-request.ts';
import { RelaySocket } from './relay-socket.ts';

const RELAY = fileURLToPath(new URL('../../../cni/relay', import.meta.url));

function setUp(context: TestContext, answer: (call: Call, obstacle: unknown) => Answer) {
  const runDir = temporaryFolder();
  const calls: Call[] = [];
  const handle = async (call: Call, obstacle?: unknown): Promise<Answer> => (
    calls.push(call),
    answer(call, obstacle)
  );
  const socket = new RelaySocket({ runDir, handle, log: silentLog });
  context.after(() => socket.close());
  const relay = (command: string, input = '', args: string[] = []): Promise<[number | null, string]> =>
    new Promise((resolve) => {
      const env = { WEIR_RUN_DIR: runDir, CNI_COMMAND: command, OTHER: 'secret' };
      const child = execFile(RELAY, args, { env }, (_error, output) => resolve([child.exitCode, output]));
      child.stdin?.on('error', () => {}).end(input);
    });
  return { runDir, calls, socket, relay };
}

test('the relay waits for the agent, passes the call, and prints the answer', async (context) => {
  const { calls, socket, relay } = setUp(context, ({ args }) => ({
    isFailure: args.length > 0,
    output: { a: 1 },
  }));
  const early = relay('ADD', '{"name":"é"}');
  await socket.listen();
  assert.deepEqual(await early, [0, '{"a":1}\n']);
  assert.deepEqual(await relay('', '{}', ['setup', '/run/netns/a']), [1, '{"a":1}\n']);
  assert.deepEqual(
    { ...calls[0], pid: 0 },
    { pid: 0, args: [], env: { CNI_COMMAND: 'ADD' }, input: '{"name":"é"}' },
  );
  assert.deepEqual(calls[1]?.args, ['setup', '/run/netns/a']);
});

test('versions and too large calls are answered without the agent', async (context) => {
  const { relay } = setUp(context, () => ({ isFailure: false }));
  assert.deepEqual(JSON.parse((await relay('VERSION'))[1]), {
    cniVersion: '1.1.0',
    supportedVersions: VERSIONS,
  });
  assert.match((await relay('', '', ['info']))[1], /"api_version":"1.0.0"/);
  assert.deepEqual(await relay(''), [0, '']);
  assert.match((await relay('ADD', ' '.repeat(2 ** 20)))[1], /"code":5,.*more than 1 MiB/);
});

test('a removal without the agent comes before its next call, and stays until it has worked', async (context) => {
  let isFull = true;
  const { runDir, calls, socket, relay } = setUp(context, ({ env }, obstacle) =>
    env['CNI_COMMAND'] === 'DEL'
      ? { isFailure: isFull, isTemporary: isFull }
      : { isFailure: obstacle !== undefined },
  );
  assert.deepEqual(await relay('DEL', '{}'), [0, '']);
  await socket.listen();
  assert.deepEqual(await relay('ADD'), [1, '']);
  isFull = false;
  assert.deepEqual(await relay('ADD'), [0, '']);
  assert.deepEqual(
    calls.map(({ env }) => env['CNI_COMMAND']),
    ['DEL', 'ADD', 'DEL', 'ADD'],
  );
  assert.deepEqual(readdirSync(join(runDir, 'cni-calls')), []);
});
