/**
 * Keeps the generators of the property tests in step with the parser of policy files. The parser names the fields and
 * words that it accepts in a place when it refuses an unknown one there.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../../base/core/index.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { parsePolicy } from '../../../policy/index.ts';
import { wholeRules } from '../../../policy/resolve/random-policy.test-support.ts';
import { hostRulesWithSets } from '../firewall/model.test-support.ts';

const UNKNOWN = 'qqqqqqqqqqqq';

interface Place {
  /** The fields that lead here, without positions in lists. */
  path: string;
  /** The fields of an object, or a text. */
  words: string[];
  /** Returns the whole rule with an unknown word here. */
  spoil(): unknown;
}

function* placesIn(value: unknown, path: string, replace: (next: unknown) => unknown): Generator<Place> {
  if (typeof value === 'string') yield { path: `${path}=`, words: [value], spoil: () => replace(UNKNOWN) };
  else if (Array.isArray(value))
    for (const [at, each] of value.entries())
      yield* placesIn(each, path, (next) => replace(value.with(at, next)));
  else if (typeof value === 'object' && value !== null) {
    yield { path, words: Object.keys(value), spoil: () => replace({ ...value, [UNKNOWN]: 'a' }) };
    for (const [key, each] of Object.entries(value))
      yield* placesIn(each, `${path}.${key}`, (next) => replace({ ...value, [key]: next }));
  }
}

/** Returns the list of words that the parser accepts; undefined where the text is free. */
function acceptedAt(place: Place): string | undefined {
  try {
    parsePolicy(JSON.stringify([place.spoil()]), 'random');
    return undefined;
  } catch (error) {
    return /(?:use one of|the modes are) (.*)/.exec(describeError(error))?.[1];
  }
}

/** Returns the words that the rules have in lower case, by the list of the accepted ones. */
function wordsIn(rules: object[]): Map<string, Set<string>> {
  const [lists, found] = [new Map<string, string | undefined>(), new Map<string, Set<string>>()];
  for (const place of rules.flatMap((rule) => [...placesIn(rule, '', (next) => next)])) {
    if (!lists.has(place.path)) lists.set(place.path, acceptedAt(place));
    const list = lists.get(place.path);
    if (list === undefined) continue;
    found.set(list, found.get(list) ?? new Set());
    for (const word of place.words) found.get(list)!.add(word.toLowerCase());
  }
  return found;
}

test('the generators of random rules produce every field and every fixed word that the parser accepts', async () => {
  const found = wordsIn(
    [
      ...(await fc.sample(wholeRules, { numRuns: 300 })),
      ...(await fc.sample(hostRulesWithSets, { numRuns: 50 })),
    ].flat(),
  );
  const missing = [...found].flatMap(([list, words]) =>
    list.split(', ').flatMap((word) => (words.has(word.toLowerCase()) ? [] : `${word} of ${list}`)),
  );
  // The field `protect` has no effect on a verdict.
  assert.deepEqual(
    missing.filter((text) => !text.startsWith('protect of')),
    [],
  );
  const accepted = [...found.keys()].flatMap((list) => list.split(', '));
  for (const word of ['enableDefaultDeny', 'mismatch', 'world-ipv6', 'NotIn', 'SCTP', 'test-always-fail'])
    assert.ok(accepted.includes(word), `the parser's messages no longer list ${word}`);
});
