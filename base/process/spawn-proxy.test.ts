import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../core/folder.test-support.ts';
import { outputIn } from './spawn-proxy.ts';

test("the output of a proxy that has ended is without the warnings of HAProxy's start", () => {
  const folder = temporaryFolder();
  const start =
    '[NOTICE]   (1) : haproxy version is 2.6\n[WARNING]  (1) : config : no SSL certificate specified\n';
  const outputs = ['', 'out of memory\n', '[ALERT]    (1) : cannot bind\n'].map((rest) => {
    writeFileSync(join(folder, 'output.log'), start + rest);
    return outputIn(folder);
  });
  assert.deepEqual(outputs, ['', 'out of memory', 'cannot bind']);
});
