import assert from 'node:assert/strict';
import { truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { Io } from '../../base/command/index.ts';
import { readPolicyFiles } from './policy-files.ts';

const folder = temporaryFolder();
const name = join(folder, 'rules.yaml');
const io = { readStdin: async () => '\n'.repeat(9 * 2 ** 20) } as Io;

test('reads a policy file in UTF-16 of both byte orders', async () => {
  const bytes = Buffer.from('\ufeff[] # é', 'utf16le');
  for (const content of [bytes, Buffer.from(bytes).swap16()]) {
    writeFileSync(name, content);
    assert.deepEqual(await readPolicyFiles([name], io), [{ name, text: '[] # é' }]);
  }
});

test('refuses a policy that is too large with its size and the limit', async () => {
  writeFileSync(name, '');
  truncateSync(name, 17 * 2 ** 20);
  await assert.rejects(readPolicyFiles([name], io), /rules\.yaml has 17\.0 MiB, but the limit is 16 MiB/);
  await assert.rejects(readPolicyFiles(['-'], io), /the policy has 18\.1 MiB, but the limit is 16 MiB/);
});
