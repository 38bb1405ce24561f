/** Helpers to test error messages for invalid policies. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../../base/core/index.ts';
import { parsePolicy } from './parse.ts';

export interface InvalidPolicy {
  name: string;
  text: string;
  /** Part of the expected error message. */
  says: string;
}

/** Returns a policy as JSON: one rule with an ingress item and optional other fields. */
export function rule(item: object, sections: object = {}): string {
  return JSON.stringify([{ endpointSelector: {}, ingress: [item], ...sections }]);
}

/** Adds a test for each case. `where` is added to the test names. */
export function rejects(cases: InvalidPolicy[], where = ''): void {
  for (const { name, text, says } of cases) {
    test(`rejects${where}, with position and hint: ${name}`, () => {
      assert.throws(
        () => parsePolicy(text, 'f'),
        (error) => {
          assert.ok(error instanceof UserError && error.code === 'POLICY_INVALID');
          assert.match(error.message, /^f:\d+:\d+: \$/);
          assert.ok(error.message.includes(says), error.message);
          return true;
        },
      );
    });
  }
}

/** Asserts that a text either parses or fails with a one-line error with position and hint. */
export function parsesOrRejects(text: string): void {
  try {
    parsePolicy(text, 'f');
  } catch (error) {
    assert.ok(error instanceof UserError, String(error));
    assert.match(error.message, /^f:\d+:\d+: \$[^\n\r]*; [^\n\r]+$/);
  }
}

/** Returns variants of a JSON text with a value replaced, inserted or removed at a token. */
export function mutate(text: string, junk: unknown, at: number): string[] {
  const tokens = [...text.matchAll(/"[^"]*"|\[|\{/g)];
  const token = tokens[at % tokens.length];
  assert.ok(token, 'the text has no tokens');
  const json = JSON.stringify(junk);
  const [before, after] = [text.slice(0, token.index), text.slice(token.index + token[0].length)];
  return [json, `${json},`, `${token[0]}${json},`, ''].map((instead) => `${before}${instead}${after}`);
}

/** Asserts that each text is refused with a message that contains the other one. `toFile` completes a text. */
export function assertRefused(cases: Record<string, string>, toFile = (text: string): string => text): void {
  const found = Object.entries(cases).map(([text, says]) => {
    try {
      parsePolicy(toFile(text), 'f');
      return [text, 'accepted'];
    } catch (error) {
      assert.ok(error instanceof UserError && error.code === 'POLICY_INVALID', `${text}: ${String(error)}`);
      return [text, error.message.includes(says) ? says : error.message];
    }
  });
  assert.deepEqual(Object.fromEntries(found), cases);
}
