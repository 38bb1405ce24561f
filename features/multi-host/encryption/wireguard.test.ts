import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { loadKey } from './encryption.ts';
import { setKey } from './wireguard.ts';

const folder = temporaryFolder();
const path = process.env['PATH'];
after(() => (process.env['PATH'] = path));

test('wg reads the key from a pipe, because AppArmor may allow it no file', async () => {
  const script = `#!/bin/sh\n[ -p "$4" ] || { echo 'fopen: Permission denied' >&2; exit 1; }\ncat "$4" >${folder}/read`;
  writeFileSync(join(folder, 'wg'), script, { mode: 0o755 });
  process.env['PATH'] = `${folder}:${path}`;
  const { file } = await loadKey(folder, 1);
  await setKey('weir-wg1', { file, port: 8474 });
  assert.equal(readFileSync(join(folder, 'read'), 'utf8'), readFileSync(file, 'utf8'));
});
