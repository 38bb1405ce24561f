import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { runHook } from './run-hook.ts';

const folder = temporaryFolder();
const CALL = { action: 'add', address: '192.0.2.1', signal: new AbortController().signal } as const;

function hook(name: string, script: string): string {
  writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return join(folder, name);
}

test('the hook gets action and address as two arguments, and no shell reads its path', async () => {
  await assert.doesNotReject(runHook(hook('my $hook', '[ "$#:$1:$2" = 2:add:192.0.2.1 ]'), CALL));
});

test('the error of a hook has its cause', async () => {
  await assert.rejects(runHook(hook('fails', 'exit 3'), CALL), /fails add 192\.0\.2\.1 exited with code 3/);
  await assert.rejects(runHook(join(folder, 'missing'), CALL), /cannot start \(ENOENT\)/);
  await assert.rejects(runHook(hook('hangs', 'sleep 1000'), CALL, 50), /did not end within 0\.05 s/);
});
