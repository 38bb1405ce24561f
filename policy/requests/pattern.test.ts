import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { compileAutomaton } from './automaton.ts';
import { parsePattern } from './pattern.ts';
import { literalToPcre, patternToPcre } from './pcre.ts';
import { patternToRe2 } from './re2.ts';
import * as random from './random-pattern.test-support.ts';

const CASES: [pattern: string, matching: string[], others: string[]][] = [
  ['/public/.*', ['/public/', '/public/ä?x=1'], ['/public', 'x/public/', '/public/\r']],
  ['^/x$|^/y($|/.*)', ['/x', '/y', '/y/z'], ['/xy', '/yz']],
  ['GET|HEAD', ['GET', 'HEAD'], ['GETHEAD', 'get']],
  ['(?i)a[^b](?-i:c)d', ['AacD'], ['aBcd', 'aaCd']],
  ['((?i)a)b', ['Ab'], ['AB']],
  ['[[:alpha:]_-]+\\d{2,3}?', ['a_-12', 'Z123'], ['a1', 'a1234']],
  ['[]a][^]\\s]\\S\\W', [']xy!'], [']]y!', 'a y!', 'axyz']],
  ['\\Q.*\\E+(?P<n>\\x41|\\101|ö+)', ['.**A', '.*öö'], ['.*.*A', 'xA']],
  ['a{,2}{x} "\'#', ['a{,2}{x} "\'#'], ['a']],
  ['(a*)*b|\\n+', ['aab', 'b'], ['aa', '']],
];

for (const [pattern, matching, others] of CASES) {
  test(`the matcher and PCRE read ${pattern} alike`, () => {
    const values = [...matching, ...others];
    assert.deepEqual(values.filter(compileAutomaton(parsePattern(pattern))), matching);
    const pcre = patternToPcre(pattern);
    assert.doesNotMatch(pcre, /[^!-~]|["'#$]/);
    const options = { input: `${values.join('\n')}\n`, env: { ...process.env, LC_ALL: 'C' } };
    const found = spawnSync('grep', ['-aP', `^${pcre}$`], options);
    assert.equal(String(found.stderr) + String(found.stdout), `${matching.join('\n')}\n`);
  });
}

test('random patterns match as in JavaScript, also after they are written again', async () => {
  const value = fc.string({
    unit: fc.constantFrom(...Array.from('abAzZ09_-/.;: \t\v!~\x7fä')),
    maxLength: 2,
  });
  const property = fc.property(random.pattern, fc.array(value), ({ text, matches, examples }, others) => {
    const automaton = compileAutomaton(parsePattern(text));
    const written = new RegExp(`^${patternToPcre(text)}$`);
    for (const each of [...examples, ...others]) {
      assert.equal(automaton(each), matches(each), each);
      assert.equal(written.test(Buffer.from(each).toString('latin1')), matches(each), each);
    }
  });
  await fc.assert(property, { numRuns: sized(500, 2_000) });
});

test('no pattern or literal matches a line break', () => {
  const patterns = ['(?s).', '[^a]', '\\s', '\\D', '[[:space:]]', '\\n', '[\\x00-\\x7f]'];
  for (const written of [...patterns.map((each) => patternToPcre(each)), literalToPcre('\n')])
    assert.doesNotMatch('\r\n', new RegExp(written));
  assert.equal(literalToPcre('a. ä'), 'a\\x2e\\x20\\xc3\\xa4');
});

test('a pattern on which backtracking would never end gets an answer', () => {
  assert.equal(compileAutomaton(parsePattern('(a|aa)*(a*)*b'))('a'.repeat(500)), false);
});

for (const [pattern, message] of [
  ['(a)\\1', /backreference/],
  ['(?!a).*', /looks ahead or behind/],
  ['(?<=a)b', /looks ahead or behind/],
  ['(*ACCEPT)', /nothing to repeat/],
  ['(?R)', /unknown kind of group/],
  ['/a/**', /two repeats/],
  ['a{1001}', /invalid count/],
  ['a{1001,}', /invalid count/],
  ['a{1,1001}', /invalid count/],
  ['a(^b)?', /\^ in the middle/],
  ['(a$)?b', /\$ in the middle/],
  ['a{2,1}', /invalid count/],
  ['[[:vowel:]]', /unknown class/],
  ['(a$)*', /\$ in the middle/],
  ['a(b|^c)', /\^ in the middle/],
  ['(a{100}){100}', /repeats too much/],
  ['a$b', /\$ in the middle/],
  ['(^a)*', /\^ in the middle/],
  ['(a', /\( without \)/],
  ['a)', /\) without \(/],
  ['[a-', /\[ without \]/],
  ['[z-a]', /backwards/],
  ['[ä]', /outside ASCII/],
  ['\\pL', /not supported/],
  ['a\\', /ends with/],
  ['('.repeat(30), /levels of groups/],
] as const)
  test(`refuses the pattern ${pattern}`, () => assert.throws(() => parsePattern(pattern), message));

test('a pattern has at most 1,024 characters', () => {
  assert.ok(compileAutomaton(parsePattern('a'.repeat(1024)))('a'.repeat(1024)));
  assert.throws(() => parsePattern('a'.repeat(1025)), /is longer than 1024 characters/);
});

test('the form for RE2 has no counts, anchors or lookaheads, and matches the same values', () => {
  const values = ['', 'a', 'aa', 'aaa', 'AB', 'abab', 'b'];
  for (const text of ['^a{1,2}$', '(ab){2,}|b?', '(?i)a\\Q\\Eb', 'b|[^\\s\\S]']) {
    const [written, matches] = [patternToRe2(text), compileAutomaton(parsePattern(text))];
    assert.equal(patternToRe2(parsePattern(text)), written);
    assert.doesNotMatch(written, /[{$]|\(\?!/);
    assert.deepEqual(
      values.filter((each) => new RegExp(`^${written}$`).test(each)),
      values.filter(matches),
      text,
    );
  }
});
