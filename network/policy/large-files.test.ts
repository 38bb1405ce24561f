import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { parsePolicy } from '../../policy/index.ts';
import { parseIfLarge } from './large-files.ts';

const COUNT = sized(100, 1_500);
/** The comment makes the file large, whatever the number of rules. */
const RULES = Array.from(
  { length: COUNT },
  (_, at) =>
    `- {endpointSelector: {matchLabels: {id: a${at}}}, ingress: [{}]} # ${'x'.repeat(sized(700, 0))}\n`,
).join('');

test('a thread parses large files to the same rules', async () => {
  const files = [RULES, '{endpointSelector: {}, egress: [{}]}'].map((text) => ({ name: 'f', text }));
  assert.deepEqual(
    (await parseIfLarge(files)).map(({ rules }) => rules),
    files.map(({ text }) => parsePolicy(text, 'f')),
  );
});

test('an error in a large file has its code and position', async () => {
  await assert.rejects(
    parseIfLarge([{ name: 'f', text: `${RULES}- ingres: []` }]),
    (error) =>
      error instanceof UserError &&
      error.code === 'POLICY_INVALID' &&
      error.message.startsWith(`f:${COUNT + 1}:`),
  );
});

test('small files are left to the main thread, unless one of them has an anchor', async () => {
  const plain = { name: 'f', text: '{endpointSelector: {}, egress: [{}]}' };
  assert.deepEqual(await parseIfLarge([plain]), [plain]);
  const [first] = await parseIfLarge([
    plain,
    { name: 'g', text: '{endpointSelector: &all {}, egress: [{}]}' },
  ]);
  assert.deepEqual(first?.rules, parsePolicy(plain.text, 'f'));
});
