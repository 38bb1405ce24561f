/** The proxies limit the size of a pattern, so rewritten ones have no needless parts. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { toByteSet } from './byte-set.ts';
import { byte, choice, contains, EMPTY, matchesEmpty, NEVER, partsIn, repeat, sequence } from './compose.ts';
import { complementToRe2 } from './complement.ts';
import { deniedPaths } from './denials.ts';
import { parsePattern, patternSize } from './pattern.ts';
import { lineToPcre, patternToPcre } from './pcre.ts';
import { patternToRe2, setToRe2 } from './re2.ts';
import { SPELLINGS } from './spellings.ts';
import { compileTarget } from './target.ts';

const [A, B] = [parsePattern('a'), parsePattern('b')];

test('a part that matches nothing ends its sequence, and is left out of a choice', () => {
  assert.deepEqual(
    [byte(0n), sequence([A, undefined]), choice([undefined])],
    [undefined, undefined, undefined],
  );
  assert.equal(choice([undefined, A]), A);
  assert.deepEqual([repeat(undefined, 0, 2), repeat(undefined, 1, 2)], [EMPTY, undefined]);
});

test('a part that is repeated never or once needs no repeat', () => {
  assert.deepEqual([repeat(A, 0, 0), repeat(A, 1, 1)], [EMPTY, A]);
  assert.deepEqual(
    [repeat(A, 0, 1), repeat(A, 1, 2)],
    ['a?', 'a{1,2}'].map((text) => parsePattern(text)),
  );
});

test('a pattern is searched at any depth, and its anchors are no parts', () => {
  const hasB = (text: string): boolean => contains(parsePattern(text), (set) => set === toByteSet('b'));
  assert.deepEqual(['^a(c|b+)$', '^a(c|d+)$'].map(hasB), [true, false]);
  assert.deepEqual(partsIn(parsePattern('^(ab)a$')), [A, B, A]);
});

test('the patterns that match the empty text are recognized', () => {
  const texts = ['a*', '(a?)+', 'a|', '^a?$', 'a', 'a+', 'a|b', 'a?b'];
  assert.deepEqual(
    texts.filter((text) => matchesEmpty(parsePattern(text))),
    texts.slice(0, 4),
  );
});

test('the size of a pattern counts each repeat that is written out', () => {
  assert.deepEqual(
    ['a', 'ab', 'a{2,5}', 'a{2,}', 'a*'].map((text) => patternSize(parsePattern(text))),
    [1, 3, 5, 3, 1],
  );
});

test('bytes, classes and sequences are written without needless groups and ranges', () => {
  assert.equal(patternToPcre('ab+[ac-e][^a]'), String.raw`(?:ab{1,}[ac-e][^\x0a\x0da])`);
  assert.equal(patternToRe2('ab+(c|d)'), '(?:abb*(?:c|d))');
});

test('the empty and the full set have forms that the proxies take', () => {
  assert.equal(patternToPcre(String.raw`\n+`), '(?:(?:(?!)){1,})');
  assert.deepEqual([0n, (1n << 256n) - 1n].map(setToRe2), [
    String.raw`[^\x00-\xff]`,
    String.raw`[\x00-\xff]`,
  ]);
});

test('only a pattern that repeats a group without limit gets possessive repeats', () => {
  const isPossessive = (text: string): boolean => lineToPcre(parsePattern(text)).includes('*+');
  const texts = ['(ab)*', 'c(ab)+', '((ab)*c)?', 'a*b', '(ab){1,3}c*', '(a*b)?'];
  assert.deepEqual(texts.filter(isPossessive), texts.slice(0, 3));
  assert.equal(lineToPcre(parsePattern('(ab|ac)*d')), '(?:a[b-c])*+d');
  assert.equal(lineToPcre(parsePattern('(a|b)*c')), '[a-b]*+c');
  assert.equal(lineToPcre(parsePattern('(ab)*'), true), '(?:ab){0,}');
});

test('the usual ends of a path are rewritten without alternatives', () => {
  for (const path of ['/a', '/a/.*', '/a/.+', '/a/[^/]+', String.raw`/a(\?.*)?`, String.raw`/a/.*\.png`])
    assert.doesNotMatch(lineToPcre(compileTarget({ path })!.plain), /\|/, path);
});

test('a path has a second pattern only if it can match an encoded slash', () => {
  const paths = ['/a/.*', '/a%2Fb', String.raw`/a\\b`, '/a/[/%]+', '/a', '/a/[^/]+', '/[a-z/]+'];
  assert.deepEqual(
    paths.filter((path) => compileTarget({ path })!.encoded !== NEVER),
    paths.slice(0, 4),
  );
});

test('a path refuses only the spellings that its wildcards could match', () => {
  const refusedBy = (path: string): string[] =>
    compileTarget({ path })!.refused.map(
      (spelling) => Object.entries(SPELLINGS).find(([, each]) => each === spelling)?.[0] ?? 'escapes',
    );
  assert.deepEqual(['/a', '/v1\\.2', '/a/.*', '/a/[^/]+', '/a/[^/]+/b', '/a/.+'].map(refusedBy), [
    [],
    [],
    [],
    ['dot', 'onlyParameter'],
    ['dot', 'onlyParameter'],
    ['emptyEnd', 'onlyParameter'],
  ]);
  assert.deepEqual(['/a(/b/)?', '/a/[^/]', '/a/.+x'].map(refusedBy), [
    [],
    ['dot', 'encodedSemicolon'],
    ['dot', 'emptySegment', 'encodedSemicolon'],
  ]);
});

test('a denied letter or wildcard gets no alternatives for its escapes', () => {
  const sizeOf = (path: string): number => patternSize(deniedPaths(path, false));
  assert.deepEqual([sizeOf('/ab') - sizeOf('/a'), sizeOf('/a.*b') - sizeOf('/ab')], [1, 1]);
});

test('a denied slash or wildcard gets one alternative for all its spellings', () => {
  const sizeOf = (path: string): number => patternSize(deniedPaths(path, false));
  assert.ok(sizeOf('/a/b') - sizeOf('/ab') < 40);
  assert.ok(sizeOf('/a.') - sizeOf('/a') < 50);
});

test('the forms without backtracking and the complements of usual patterns stay short', () => {
  for (const [regex, possessive, complement] of [
    ['.*(curl|wget)/.*', 60, 1_000],
    [String.raw`(/[a-z]+)+\.(png|jpg)`, 90, 500],
    ['(a|ab|abc)*bc+', 90, 300],
    [String.raw`([0-9]+\.)+[0-9]+`, 60, 200],
  ] as const) {
    assert.ok(lineToPcre(parsePattern(regex)).length <= possessive, regex);
    assert.ok(complementToRe2({ regex })!.length <= complement, regex);
  }
});

test('a class with a count gets no alternative for escapes in each of its places', () => {
  const { plain, encoded } = compileTarget({ path: '/[^/]{1,200}/.*' })!;
  assert.ok(patternSize(encoded) < 2 * patternSize(plain));
});
