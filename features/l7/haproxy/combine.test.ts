import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../base/core/random.test-support.ts';
import { type Branch, combine, isTooLarge, OFFSET_LINE } from './combine.ts';

const branch = (rule: number, ...tokens: string[]): Branch => ({ rule, tokens, conditions: '' });
const ranges = (branches: Branch[]): number[][] =>
  combine(branches).patterns.map(({ firstRule, lastRule, count }) => [firstRule, lastRule, count]);

/** Returns the rule that HAProxy would read from the first pattern that matches. */
function ruleOf(branches: Branch[], key: string): number | undefined {
  for (const { pattern, firstRule } of combine(branches).patterns) {
    const found = new RegExp(`^${pattern.replaceAll('(?|', '(?:')}`).exec(key + OFFSET_LINE);
    if (found !== null) return firstRule + found.slice(1).join('').length;
  }
  return undefined;
}

test('the combined patterns give each key the rule of the first branch that matches it', async () => {
  const tokens = fc.tuple(
    fc.array(fc.constantFrom('a', 'b'), { maxLength: 2 }),
    fc.constantFrom('\\n', '.*\\n', 'a?\\n'),
  );
  const entry = fc.record({ rule: fc.nat(120), tokens, conditions: fc.constantFrom('', '(?!)') });
  const property = fc.property(fc.array(entry, { maxLength: 8 }), (entries) => {
    const branches = entries.map((each) => ({ ...each, tokens: each.tokens.flat() }));
    for (const key of ['\n', 'a\n', 'b\n', 'aa\n', 'ab\n', 'ba\n', 'bba\n']) {
      const first = branches.find((each) =>
        new RegExp(`^${each.tokens.join('')}${each.conditions}`).test(key),
      );
      assert.equal(ruleOf(branches, key), first?.rule);
    }
  });
  await fc.assert(property, { numRuns: 200 });
});

test('branches share their first bytes, also across a branch that starts with another byte', () => {
  const { patterns } = combine([branch(1, 'a', 'b'), branch(2, 'c'), branch(3, 'a', 'd')]);
  assert.equal(patterns[0]?.pattern, '(?|a(?|b(x{0})|d(x{2}))|c(x{1}))');
});

test('a pattern has at most a hundred branches, rules within the ruler, and the size that PCRE allows', () => {
  assert.deepEqual(ranges(Array.from({ length: 101 }, () => branch(1, 'a'))), [
    [1, 1, 100],
    [1, 1, 1],
  ]);
  assert.deepEqual(ranges([5, 105, 106, 3].map((rule) => branch(rule, 'a'))), [
    [5, 105, 2],
    [106, 106, 1],
    [3, 3, 1],
  ]);
  assert.deepEqual(ranges([1, 2, 3].map((rule) => branch(rule, '(?:a){1400,}'))), [
    [1, 2, 2],
    [3, 3, 1],
  ]);
});

test('a branch is too large if its text, its nesting or the code for its repeats and classes is', () => {
  const limits: [fits: string, isTooLarge: string][] = [
    ['a'.repeat(29_000), 'a'.repeat(31_000)],
    ['\\x00'.repeat(14_000), '\\x00'.repeat(15_000)],
    ['[ab]'.repeat(1_800), '[ab]'.repeat(1_900)],
    ['a{2}'.repeat(7_000), 'a{2}'.repeat(8_000)],
    ['(?:a){1,2900}', '(?:a){1,3100}'],
    ['(?:a){2900,}', '(?:a){3100,}'],
    ['('.repeat(130) + ')'.repeat(130), '('.repeat(131) + ')'.repeat(131)],
  ];
  for (const texts of limits) {
    const [small, large] = [branch(1, texts[0]), branch(2, texts[1])];
    assert.deepEqual(
      [isTooLarge(small), combine([small, large]).tooLarge],
      [false, [large]],
      texts[0].slice(0, 20),
    );
  }
});
