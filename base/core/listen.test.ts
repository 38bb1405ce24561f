import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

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
