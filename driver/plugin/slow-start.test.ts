import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { coverSlowStart } from './slow-start.ts';

const folder = temporaryFolder();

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
