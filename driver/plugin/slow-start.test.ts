import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../base/core/wait.test-support.ts';
import { coverSlowStart } from './slow-start.ts';

const folder = mkdtempSync(join(tmpdir(), 'weir-slow-'));
after(() => rmSync(folder, { recursive: true }));

test('a slow start accepts one connection, and then frees the path', async () => {
  const path = join(folder, 'once.sock');
  const end = coverSlowStart(path, 0);
  await until('it listens', () => existsSync(path));
  await once(connect(path).resume(), 'close');
  assert.equal(existsSync(path), false);
  end();
});

test('the path is free for the agent although nobody has connected', async () => {
  const path = join(folder, 'unused.sock');
  const end = coverSlowStart(path, 0);
  await until('it listens', () => existsSync(path));
  end();
  assert.equal(existsSync(path), false);
});
