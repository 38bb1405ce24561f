import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

test('the help of weir cleanup says what the command does', () => {
  const main = fileURLToPath(new URL('../bundle/cleanup.js', import.meta.url));
  const help = execFileSync(process.execPath, [main, 'cleanup', '--help'], { encoding: 'utf8' });
  assert.match(help, /^Usage: weir cleanup \[options\]\n\nRemoves everything that weir created on this host/);
});
