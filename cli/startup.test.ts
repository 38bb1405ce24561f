import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

const here = new URL('.', import.meta.url);
const modules = readdirSync(here, { recursive: true, encoding: 'utf8' }).filter(
  (name) => name.endsWith('.js') && !/\.test(-support)?\.js$/.test(name),
);

test('commands load only types and drop reasons from base/, and load rarely used modules on demand', () => {
  assert.ok(modules.includes('main.js') && modules.includes('commands/monitor.js'));
  for (const name of modules) {
    const text = readFileSync(new URL(name, here), 'utf8');
    assert.doesNotMatch(
      text,
      /^import .* from '((\.\.\/)+base\/(?!core\/drop-reasons\.)|node:http|jsonpath-plus)/m,
      name,
    );
  }
});
