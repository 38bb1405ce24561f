import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from './folder.test-support.ts';
import { findReplacedFiles } from './replaced-files.ts';

test('names the program and the libraries of a process once an update has replaced them', async (context) => {
  const folder = temporaryFolder();
  const install = (source: string, name: string): void => {
    copyFileSync(source, join(folder, 'new'));
    renameSync(join(folder, 'new'), join(folder, name));
  };
  const [libc = ''] = /\/\S*\/libc[.-]\S*/.exec(readFileSync('/proc/self/maps', 'utf8')) ?? [];
  install('/bin/cat', 'cat');
  install(libc, 'libc.so.6');
  const child = spawn(join(folder, 'cat'), { env: { LD_LIBRARY_PATH: folder } });
  context.after(() => child.kill());
  child.stdin.write('ready');
  await once(child.stdout, 'data');
  assert.deepEqual(findReplacedFiles(child.pid!), []);
  install(libc, 'libc.so.6');
  assert.deepEqual(findReplacedFiles(child.pid!), ['libc.so.6']);
  install('/bin/cat', 'cat');
  assert.deepEqual(findReplacedFiles(child.pid!), ['cat', 'libc.so.6']);
  child.kill();
  await once(child, 'exit');
  assert.deepEqual(findReplacedFiles(child.pid!), []);
});
