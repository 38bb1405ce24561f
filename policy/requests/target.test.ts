import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { compileAutomaton } from './automaton.ts';
import { parsePattern } from './pattern.ts';
import { lineToPcre } from './pcre.ts';
import { pathPattern } from './random-pattern.test-support.ts';
import { matchesTarget, compileTarget, targetHint } from './target.ts';

/** A pattern, the targets that it allows, and those that it denies. */
type Row = [path: string, allowed: string, denied: string];

function check(rows: Row[], others = {}): void {
  for (const [path, allowed, denied] of rows) {
    const targets = `${allowed} ${denied}`.trim().split(' ');
    const got = targets.filter((target) => matchesTarget({ path, ...others }, target));
    assert.equal(got.join(' '), allowed, path);
  }
}

test('in a file, a query passes only where a wildcard at the end or \\? matches it', () => {
  check([
    ['/a', '/a', '/a? /a?b'],
    ['/public/.*', '/public/ /public/? /public/a?b=/c?d', '/a?/public/'],
    ['^/public/.+$', '/public/a /public/a?b', '/public/?a'],
    ['/users/[^/]+', '/users/a /users/a?b', '/users/a?b=/ /users/?a'],
    [String.raw`.*\.png`, '/a.png', '/secret?.png /a.png?.png'],
    [String.raw`/a|.*\.png`, '/a /b.png', '/a?.png'],
    ['/a(.*b)?', '/a /axb', '/ax?b'],
    ['/acme/[^/]+/pack', '/acme/a/pack', '/acme/a?/pack'],
    ['/a(/[^/]+)*', '/a /a/b?c /a/b/c?d=/e', '/a?b /a/?b'],
    ['(/[^/]{1,4}){1,5}', '/a/abcd /a/b?c', '/a/abcde /a/?b /a/abcd?'],
    ['/a(/[^/]+){2,3}', '/a/b/c /a/b/c?d /a/b/c/d?e', '/a/b?/c'],
    [String.raw`/a(\w|[=&?!@])*`, '/a /ab?c=d', '/a?/'],
  ]);
});

test('the part before \\? matches only the path, and the part behind it only the query', () => {
  check([
    [String.raw`/a(\?.*)?`, '/a /a? /a?b?c', '/ab'],
    [String.raw`/.*/refs\?s=up`, '/a/refs?s=up', '/a?/refs?s=up /a/refs'],
    [String.raw`/a/.*(\?x=1)?`, '/a/b /a/b?x=1', '/a/b?y=2 /a/b?y?x=1'],
    [String.raw`/(public/.*|search\?q=\w+)`, '/public/a?b /search?q=a', '/search /search?r=a'],
    [String.raw`.*\.png|/search\?q=a`, '/search?q=a', '/search?q=b.png'],
    ['/api[/?].*', '/api/a /api?a /api/a?b', '/apis'],
  ]);
});

test('in a label, a path without \\? allows any query', () => {
  const rows: Row[] = [
    ['/v1/messages', '/v1/messages /v1/messages?beta=true', '/v1/messages/a /a?/v1/messages'],
    ['^/users/[^/]+$', '/users/a?b=/c', '/users/?a'],
    [String.raw`/a|/b\?c`, '/a?d /b?c', '/b /b?d'],
  ];
  check(rows, { anyQuery: true });
});

test('an encoded slash matches only its spelling, or a wildcard that also matches a slash', () => {
  check([
    ['/users/[^/]+', '/users/a%20b /users/a?b=%2F', String.raw`/users/a%2Fb /users/a%5cb /users/a\b`],
    ['/@acme%2F[^/]+', '/@acme%2Fa /@acme%2fa%20b', '/@acme/a /@acme%2Fa%2Fb'],
    ['/projects/([^/]|%2F)+/issues', '/projects/a%2Fb%2fc/issues', '/projects/a%5Cb/issues'],
    ['/repos/[^/]+/.*', '/repos/a/b%2Fc', '/repos/a%2Fb/c /repos/a/..%2Fb'],
    [String.raw`/(\w|%[0-9A-F]{2})+`, '/a%20b', '/a%2Fb'],
    ['/a/b', '/a/b', '/a%2Fb'],
  ]);
});

test('the segment . passes only below a folder', () => {
  check([
    ['/repo/.*', '/repo/./Packages /repo/a/%2e', '/repo/../a /./repo/a /repo/a#b'],
    ['/(a|b)/.+', '/a/./Packages', '/./a/b'],
    [String.raw`/v1\.2/\d+(/.*)?`, '/v1.2/3/./a', '/v1.2/./3'],
    [String.raw`/(\w|\.)+/a/.*`, '/b/a/c', '/./a/c'],
    ['/.*/a', '/b/a', '/./a'],
    ['/repo/[^/]+/.*', '/repo/a/b', '/repo/./b'],
    [String.raw`/repo/\..*`, '/repo/.a', '/repo/./a'],
    [
      '/users/(me|[^/]+)/profile',
      '/users/me/profile /users/a/profile',
      '/users/./profile /users/%2e/profile',
    ],
    ['/repo(/.*)?/a', '/repo/b/a', '/repo/./a'],
    ['/repo(/.*){1,2}', '/repo/a', '/repo/./a'],
    ['/repo/.{2,}', '/repo/ab', '/repo/./a'],
    ['/repo/a.*', '/repo/a/b', '/repo/a/./b'],
  ]);
});

test('a wildcard matches a parameter only if the path still matches without it', () => {
  check([
    [String.raw`.*\.png`, '/a.png /a%20b%3F.png', '/secret;.png /secret;a=/;.png /secret%3B.png'],
    [String.raw`[^;]*\.png`, '/a.png', '/secret%3b.png'],
    [String.raw`.*\.png(;jsessionid=\w+)?`, '/a.png;jsessionid=1', '/secret;.png;jsessionid=1'],
    [String.raw`(.|;)*\.png`, '/a;b.png', '/a;b'],
    ['/app/.*', '/app/;jsessionid=1 /app/a;v=1/b;v=2?c;d /app/%3B', '/app;/a /app/..;/a'],
    ['/users/[^/]+', '/users/1;v=2 /users/a%3Bb', '/users/;a /users/%3Ba'],
    ['/users/[^/]+/.*', '/users/1;v=2/a /users/1/;jsessionid=1', '/users/;a/b'],
    ['/users/[^/]{2,9}/a', '/users/12;v/a', '/users/1;v/a /users/1%3Bv/a'],
    ['/v1/[^/]+:get', '/v1/a:get', '/v1/a;:get'],
    [String.raw`/a\?q=.+x`, '/a?q=;x /a?q=%3Bx', '/a;?q=ax'],
  ]);
});

test('an empty segment passes only where the path still matches without it', () => {
  check([
    ['/api/.*/status', '/api/a/b/status', '/api//status /api/;a/status /api/%2F/status'],
    ['/api/[^/]*/status', '/api/a/status', '/api//status /api/;/status'],
    ['/users/.+', '/users/a//b /users/./a /users/%2F/a', '/users// /users/. /users/./ /users/.;a /users//;a'],
    [String.raw`/img/.*\.png`, '/img//a.png /img/https://a/b.png', '/img//a'],
    ['/repos/[^/]+/.*', '/repos/a//b//', '/repos//b'],
    ['/queues/%2F/.*/get', '/queues/%2F/a/get', '/queues//a/get'],
  ]);
});

test('slashes that a server merges do not make up the count of a wildcard', () => {
  check([
    ['/a/.{2,}', '/a/bc /a/b/ /a/b/c?d=//', '/a//- /a/%2F- /a/-'],
    ['/a.{3}', '/a/b/ /abcd', '/a//b /ab//'],
    ['/a[a-z/]{2,9}b', '/a/cb', '/a//b'],
    ['/a/.{1,3}', '/a//b', '/a//'],
    ['/a[^/]{2,}/.*', '/abc//d', '/ab//d'],
    ['/a/{2}b', '/a//b', '/a/b'],
  ]);
});

test('a class that excludes a letter, a digit or one of -._~ excludes its escape too', () => {
  check([
    ['/[^_].*', '/index /%41 /a?%5F', '/_cat /%5Fcat /%5fcat'],
    ['/www/[^.]+', '/www/a%20b /www/%7Ea', '/www/%2Eenv /www/a%2ephp'],
    ['/[^.]+%2Erb', '/a%2Erb', '/a.rb'],
    ['/files/[^/]+', '/files/a%2Erb /files/100%25', '/files/%2e%2e'],
  ]);
});

test('a wildcard neither splits the escape of a letter, a digit or one of -._~, nor counts it as three', () => {
  check([
    ['/.*css', '/a.css /%7Ea.css /%41.css', '/a%6css /a%4css'],
    ['/.*(css|[^/]*\\.png)', '/a.css /%7E.png', '/a%6css'],
    ['/.*61', '/a61 /%7E61', '/a%61'],
    ['/a/[^/]{3}', '/a/abc', '/a/%61'],
    ['/a/...', '/a/abc', '/a/%61'],
    ['/a/..+', '/a/ab', '/a/%61'],
    ['/[^_].*', '/%61 /%7E', '/%5F'],
    ['/.*\\.png', '/%6c.png /%7E.png', '/a.css'],
  ]);
});

test('no escape of a letter, a digit or one of -._~ passes a class that excludes the character', () => {
  for (const character of '-._~09AZaz') {
    const escape = `%${Buffer.from(character).toString('hex')}`;
    for (const path of ['/[^X]+', '/b/[^/X]*/b', '/b|/(b|[^X]{1,9})'].map((each) =>
      each.replace('X', character),
    )) {
      const sent = (text: string): string => (path.endsWith('/b') ? `/b/b${text}/b` : `/b${text}`);
      const passing = [escape, escape.toUpperCase(), '%62'].filter((text) =>
        matchesTarget({ path }, sent(text)),
      );
      assert.deepEqual(passing, ['%62'], path);
    }
  }
});

test('an escape that a pattern spells out matches in both cases, and a class after % is no such escape', () => {
  check([
    ['/a%3Ab', '/a%3Ab /a%3ab', '/a%3AB'],
    ['/a%2[A-F]b', '/a%2Cb /a%2Fb', '/a%2cb'],
    ['/a%[2-5]Cb', '/a%2Cb', '/a%2cb /a%5Cb'],
    ['/a[%b]2C', '/a%2C /ab2C', '/ab2c'],
    [String.raw`/a\\b`, String.raw`/a\b`, '/a%5Cb'],
    ['/[^/]{1,9}/.*', '/a%20b/c /ab/c%2Fd', '/a%2Fb/c'],
    [String.raw`/a[^_]+\x255F`, '/ab%5F', '/a_%5F'],
    ['/a[,;]b', '/a;b /a,b', '/ab'],
  ]);
  check([[String.raw`(/a|/b\?c)d`, '/ad /b?cd', '/a /ad?e']], { anyQuery: true });
});

test('a denied target gets the hint for the first spelling that servers read differently', () => {
  const targets = ['/a#b', '/%zz', '/../a', '/./a%2F', '/a%2Fb//', '//;', '/a%3Bb', '/a?b=//;'];
  assert.deepEqual(
    targets.map((target) => targetHint(target)?.replaceAll(/^the \w+ has |,.*/g, '')),
    [
      'a fragment',
      'an invalid escape',
      'a dot segment',
      'a dot segment',
      'an encoded slash',
      'an empty segment',
      'a semicolon',
      undefined,
    ],
  );
});

test('the segment .. is refused also if it is encoded twice', () => {
  check([['/public/.*', '/public/a%252Fb /public/%252ea', '/public/%252e%252E/a /public/..%252fa']]);
});

test('a repeat keeps its counts around the ?, which only its last required part may be', () => {
  check([
    ['/ab{1}', '/ab', '/a'],
    ['/a[b?]+', '/a? /ab?b', '/a'],
    [String.raw`/a(b|\?){0,3}`, '/abb? /a?bb', '/abb?bb'],
    ['/a((.b){2})?', '/a /axbxb', '/axb?b'],
    ['/(a.*){1,2}b', '/axb', '/a?b'],
  ]);
});

test('in a path with an encoded slash, only a wildcard matches an escape, and only some match a backslash', () => {
  check([
    ['/a/.*', '/a/b%2Fc', '/%20/b%2Fc'],
    ['/a%[2-5]0/.*', '/a%20/b', '/a%2020/b%2Fc'],
    [String.raw`/a%2F[a-z\\]+`, '/a%2Fbc', String.raw`/a%2Fb\c`],
  ]);
});

test('the segment . passes below a folder in any alternative, but not in a wildcard with a limit', () => {
  check([
    ['/a(/b|/c/.*)', '/a/c/./d', '/a/./b'],
    ['/repo/.{1,9}', '/repo/a', '/repo/./a'],
  ]);
});

test('an encoded semicolon is refused where the path would not match without its parameter', () => {
  check([
    ['/a/[^;]*', '/a/b', '/a/b%3Bc'],
    ['/a[^/]+', '/ab', '/a%3Bb'],
    ['/[^/]+x', '/ax', '/a%3Bx'],
  ]);
});

test('groups, alternatives and their repeats hide no slash or letter from a wildcard beside them', () => {
  check([
    ['/a/.+|/b//', '/a/b', '/a//'],
    ['/a/(/)?b', '/a/b', '/a//b'],
    ['/x(a|/)+b', '/xa/b', '/xa//b'],
    ['/a/[^/]+(/b|x)', '/a/cx', '/a/c;x'],
    ['/(a/).+', '/a/b', '/a//'],
  ]);
});

const LENGTHS = sized([1, 2, 3], [1, 2, 3, 4]);
const PIECES =
  String.raw`a / . .* .+ [^/]* (/[^/]+)* (a|\?)? \? (a/?){1,2} [^a]{1,2} (.|aa)+ (.*a)? (.+a)?`.split(' ');
const TARGETS = LENGTHS.reduce(
  (all) => [...new Set([...all, ...all.flatMap((text) => ['a', '/', '?'].map((sign) => text + sign))])],
  [''],
);

test('a target passes only if the pattern matches it, and without \\? also its path alone', () => {
  for (const path of PIECES.flatMap((first) => PIECES.map((second) => first + second))) {
    const [whole, split] = [
      compileAutomaton(parsePattern(path)),
      compileAutomaton(compileTarget({ path })!.plain),
    ];
    for (const target of TARGETS) {
      const [alone = ''] = target.split('?');
      const where = `${path} ${target}`;
      if (alone === target) assert.equal(split(target), whole(target), where);
      else if (split(target) && !path.includes('{')) assert.ok(whole(target), where);
      if (split(target) && !path.includes('\\?')) assert.ok(whole(alone), where);
    }
  }
});

test('a path that passes still matches after a server has removed its parameters and empty segments', () => {
  const pieces = String.raw`a / .* .+ .{2} [^/]* [^/]+ (/[^/]+)* [^a]{1,2} [^a]{2,} (.*a)?`.split(' ');
  const paths = LENGTHS.reduce(
    (all) => [...new Set([...all, ...all.flatMap((text) => ['a', '/', ';'].map((sign) => text + sign))])],
    ['/'],
  );
  for (const path of pieces.flatMap((first) => pieces.map((second) => `/${first}${second}`))) {
    if (/\/\(?\//.test(path)) continue; // it spells out an empty segment
    const whole = compileAutomaton(parsePattern(path));
    for (const sent of paths.filter((each) => whole(each) && matchesTarget({ path }, each)))
      assert.ok(whole(sent.replaceAll(/;[^/]*/g, '').replaceAll(/\/+/g, '/')), `${path} ${sent}`);
  }
});

/** What servers do to a path, and the texts with which a pattern asks for the spelling that this changes. */
const READINGS: [what: string, read: (path: string) => string, spelled?: RegExp][] = [
  ['removed the segment .', (path) => path.replaceAll(/\/(\.|%2e)(?=\/)|(?<=\/)(\.|%2e)$/gi, '')],
  // `/{2}` is another way to write `//`
  ['merged slashes', (path) => path.replaceAll(/\/+/g, '/'), /\/[/;]|\/\)*\{2/],
  ['removed parameters', (path) => path.replaceAll(/;[^/]*/g, ''), /;/],
];

for (const [what, read, spelled] of READINGS)
  test(`a path that passes a random pattern still matches after a server has ${what}`, async () => {
    let changed = 0;
    const property = fc.property(pathPattern, ({ text: path, matches, examples }) => {
      if (spelled?.test(path)) return;
      for (const sent of examples.filter((each) => !each.includes('?') && read(each) !== each)) {
        if (!matchesTarget({ path }, sent)) continue;
        assert.ok(matches(read(sent)), sent);
        changed++;
      }
    });
    await fc.assert(property, { numRuns: sized(250, 5_000) });
    assert.ok(changed > 0, 'one-sided test');
  });

test('a path that all servers read alike passes exactly the random patterns that match it', async () => {
  const property = fc.property(pathPattern, ({ text: path, matches, examples }) => {
    for (const sent of examples.filter((each) => /^(\/\w[\w.-]*)+$/.test(each)))
      assert.equal(matchesTarget({ path }, sent), matches(sent), sent);
  });
  await fc.assert(property, { numRuns: sized(150, 2_000) });
});

test('the form for PCRE matches the same targets as the pattern', () => {
  for (const path of PIECES.flatMap((first) => PIECES.map((second) => first + second))) {
    const { plain } = compileTarget({ path })!;
    // JavaScript has no possessive repeats, but a lookahead does not give back either
    let [written, count] = [lineToPcre(plain), 0];
    for (let at = written.indexOf('*+'); at >= 0; at = written.indexOf('*+')) {
      const start = startOfAtom(written, at);
      const atomic = `(?=(?<g${++count}>${written.slice(start, at)}*))\\k<g${count}>`;
      written = written.slice(0, start) + atomic + written.slice(at + 2);
    }
    const [regex, matches] = [new RegExp(`^${written}$`), compileAutomaton(plain)];
    for (const target of TARGETS) assert.equal(regex.test(target), matches(target), `${path} ${target}`);
  }
});

function startOfAtom(text: string, end: number): number {
  if (text[end - 1] === ']') return text.lastIndexOf('[', end);
  let [at, depth] = [end - 1, 1];
  while (depth > 0) depth += { ')': 1, '(': -1 }[text[--at] ?? ''] ?? 0;
  return at;
}
