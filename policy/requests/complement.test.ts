import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { complementToRe2 } from './complement.ts';
import { patternToRe2 } from './re2.ts';

/** JavaScript reads these patterns as RE2 does. */
function matches(pattern: string | undefined, value: string): boolean {
  assert.notEqual(pattern, undefined);
  return new RegExp(`^${pattern}$`).test(Buffer.from(value).toString('latin1'));
}

test('a value matches either a random pattern or its complement', async () => {
  const { choice } = fc.letrec<Record<'choice' | 'atom', string>>((tie) => ({
    atom: fc.oneof(
      { maxDepth: 1 },
      fc.constantFrom('a', 'b', '.', '[^a]', ','),
      tie('choice').map((text) => `(${text})`),
    ),
    choice: fc
      .array(fc.tuple(tie('atom'), fc.constantFrom('', '', '*', '+', '?', '{0,2}', '|')), { maxLength: 3 })
      .map((parts) => parts.flat().join('')),
  }));
  const values = fc.array(fc.string({ unit: fc.constantFrom('a', 'b', ','), maxLength: 4 }), {
    minLength: 8,
  });
  const property = fc.property(choice, values, (regex, texts) => {
    const others = complementToRe2({ regex });
    fc.pre(others !== undefined);
    for (const text of texts) {
      const expected = new RegExp(`^(?:${regex})$`).test(text);
      assert.deepEqual([matches(patternToRe2(regex), text), matches(others, text)], [expected, !expected]);
    }
  });
  await fc.assert(property, { numRuns: sized(100, 300) });
});

test('the complement of a literal value has all other values', () => {
  const others = complementToRe2({ value: 'ä.*' });
  const values = ['', 'ä', 'ö.*', 'ä.*', 'ä.*x', 'äx'];
  assert.deepEqual(
    values.filter((value) => !matches(others, value)),
    ['ä.*'],
  );
});

test('usual patterns have a complement, and one with an exponential automaton has none', () => {
  const usual = [
    ...['Bearer [\\w-]+\\.[\\w-]+\\.[\\w-]+', '[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}', '.{1,500}'],
    ...['.*(curl|wget|python)/.*', '(?i)https://.*\\.example\\.(org|com)', '(\\d{1,3}\\.){3}\\d{1,3}'],
  ];
  for (const regex of usual) assert.notEqual(complementToRe2({ regex }), undefined, regex);
  for (const regex of ['.*a.{20}', '.*a.{8}']) assert.equal(complementToRe2({ regex }), undefined, regex);
});
