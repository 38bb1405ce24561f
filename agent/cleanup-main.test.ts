import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

test('the help of weir cleanup says what the command does', () => {
  const main = fileURLToPath(new URL('../bundle/cleanup.js', import.meta.url));
  const help = execFileSync(process.execPath, [main, 'cleanup', '--help'], { encoding: 'utf8' });
  assert.match(help, /^Usage: weir cleanup \[options\]\n\nRemoves everything that weir created on this host/);
});

test('an error of weir cleanup ends with the command that explains its code', () => {
  const main = fileURLToPath(new URL('../bundle/cleanup.js', import.meta.url));
  const { stderr } = spawnSync(process.execPath, [main, 'cleanup', '--check', '--no-such-option'], {
    encoding: 'utf8',
  });
  assert.match(stderr, /^weir cleanup: .+ \[weir help [A-Z_]+]\n$/);
});
