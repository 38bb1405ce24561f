import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import test from 'node:test';
import { parsePolicy } from './parse.ts';
import { suggest } from '../nearest-name.ts';

const GUIDE = readFileSync(new URL('../../../docs/reference/policy.md', import.meta.url), 'utf8');
const EXAMPLES = [...GUIDE.matchAll(/```(json|yaml)\n([^]*?)```/g)]
  .map((found) => found[2] ?? '')
  .filter((example) => !example.includes('weir.ingress')); // rules in labels are no policy file

test('the examples in docs/reference/policy.md parse', () => {
  const counts = EXAMPLES.map((example) => parsePolicy(example, 'docs/reference/policy.md').length);
  assert.deepEqual(counts, [1, 1, 1, 2]);
});

test('docs/reference/policy.md lists every field of a rule', () => {
  const message = (() => {
    try {
      parsePolicy('{qqqqqqqqqqqq: 1}', 'f');
    } catch (error) {
      return String(error);
    }
    return '';
  })();
  const fields = message.split('use one of ')[1]?.split(', ') ?? [];
  assert.equal(fields.length, 11);
  for (const field of fields) assert.ok(GUIDE.includes(`\`${field}\``), field);
});

const NAMES = ['ingress', 'egress', 'labels', 'TCP'];
const SUGGESTIONS: [text: string, advice: string][] = [
  ['ingres', 'did you mean "ingress"?'],
  ['EGRES', 'did you mean "egress"?'],
  ['TPC', 'did you mean "TCP"?'],
  ['xy', 'use one of ingress, egress, labels, TCP'],
  ['somethingelse', 'use one of ingress, egress, labels, TCP'],
  ['l'.repeat(100_000), 'use one of ingress, egress, labels, TCP'],
];

for (const [text, advice] of SUGGESTIONS) {
  test(`${text.slice(0, 20)}: ${advice}`, () => assert.equal(suggest(text, NAMES), advice));
}

test('a syntax error in a template says that variables are not replaced, and no other does', () => {
  const messageOf = (text: string): string => {
    try {
      return String(parsePolicy(text, 'f'));
    } catch (error) {
      return String(error);
    }
  };
  assert.match(messageOf('a: b: c\n{{ if .Values.on }}\n'), /variable/);
  assert.match(messageOf('a: b: c\n'), /^\w+: f:1:\d+: .*write JSON or YAML$/);
});

test('a rule of a JSON file is not parsed again, until thousands of others have been', () => {
  const textOf = (names: string[]): string =>
    JSON.stringify(names.map((name) => ({ endpointSelector: { matchLabels: { name } }, ingress: [{}] })));
  const parseFirst = (): unknown => parsePolicy(textOf(['first']), 'f')[0];
  const first = parseFirst();
  assert.equal(parseFirst(), first);
  parsePolicy(textOf(Array.from({ length: 2_001 }, (_, at) => `n${at}`)), 'f');
  parsePolicy(textOf(['last']), 'f');
  assert.notEqual(parseFirst(), first);
});
