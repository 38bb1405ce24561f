import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from './folder.test-support.ts';
import { Drift } from './drift.ts';
import { isListening, listenOnSocket } from './listen.ts';
import { silentLog } from './log.ts';

const BUNDLE = new URL('../../bundle/', import.meta.url);

test('no command imports node:http, which would load a web client', () => {
  const files = readdirSync(BUNDLE);
  assert.ok(files.includes('agent.js') && files.includes('cli.js'));
  const imports = /(from |import\()"(node:)?http"/;
  assert.deepEqual(
    files.filter((file) => imports.test(readFileSync(new URL(file, BUNDLE), 'utf8'))),
    [],
  );
});

async function serve(context: TestContext): Promise<{ path: string; drift: Drift }> {
  const folder = temporaryFolder();
  const path = join(folder, 'run', 'a.sock');
  const listener = await listenOnSocket((_, response) => response.end(), path);
  context.after(() => listener.close());
  const drift = new Drift(silentLog, { settleMs: 1, waitMs: 600_000, timeoutMs: 600_000 });
  drift.add([listener.comparison!]);
  return { path, drift };
}

test('a socket that was deleted, also with its folder, is created again for root only', async (context) => {
  const { path, drift } = await serve(context);
  for (const deleted of [path, dirname(path)]) {
    rmSync(deleted, { recursive: true });
    await drift.compare();
    assert.deepEqual([await isListening(path), statSync(path).mode & 0o777], [true, 0o600]);
  }
  await drift.compare();
  assert.deepEqual(drift.status().details, { differences: 0, repaired: 2 });
});

test('a socket that another server has taken stays, and is a failure until that server ends', async (context) => {
  const { path, drift } = await serve(context);
  rmSync(path);
  const other = await listenOnSocket(() => {}, path);
  await drift.compare();
  assert.deepEqual([drift.status().state, await isListening(path)], ['failure', true]);
  await other.close();
  await drift.compare();
  assert.deepEqual([drift.status().state, await isListening(path)], ['ok', true]);
});
