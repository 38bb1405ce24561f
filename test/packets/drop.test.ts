import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { DropReason } from '../../bpf/index.ts';

const FOLDER = new URL('../../../test/packets', import.meta.url).pathname;
const OTHERS = ['drop.test.ts', 'fuzz.test.ts'];
/** Drop reasons that no test packet can cause. */
const BEYOND_TESTS = [
  'DROP_NONE',
  'DROP_MAPPING_LOST', // its number is only reserved
  'DROP_NAME_LIMIT', // only the agent reports it
  'DROP_BLOCKED_DOMAIN', // only the agent reports it
  'DROP_DNS_NAME', // only the agent reports it: test/lab/dns-rules.test.ts
];

test('every drop reason has a test case', () => {
  const files = readdirSync(FOLDER).filter((name) => name.endsWith('.test.ts') && !OTHERS.includes(name));
  const text = files.map((name) => readFileSync(join(FOLDER, name), 'utf8')).join('\n');
  const missing = Object.keys(DropReason).filter((name) => !new RegExp(`\\b${name}\\b`).test(text));
  assert.deepEqual(new Set(missing), new Set(BEYOND_TESTS));
});
