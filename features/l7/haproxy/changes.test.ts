/** The results that tell HAProxy how to change the headers of a request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { HeaderMatch, HttpRule } from '../../../policy/index.ts';
import type { SecretHeader } from '../engine.ts';
import { changeLines, REFUSALS, SINGLE, token, TOKEN } from './changes.ts';

const KEY: SecretHeader = { secret: 'key', name: 'X-Key', value: 'v' };
const PATHS = [{ path: '/v1' }];

function changesOf(rules: HttpRule[], ...headers: SecretHeader[]) {
  const layers = [rules.map((match) => ({ rule: 1, match }))];
  return changeLines('s1', { ingress: { filter: { kind: 'http', layers }, isAudited: false } }, headers);
}

/** Returns the results for the requests that match a clause. */
function outcomesOf(...rules: HttpRule[]): string[] {
  return changesOf(rules).lines.flatMap((line) => /-x\{\d+\}\\z (.*)/.exec(line)?.[1] ?? []);
}

const removes = ({ lines, fixed }: ReturnType<typeof changesOf>, name: string): boolean =>
  [...lines, fixed].join().includes(token(TOKEN.credential, name));

test('rules that only match headers change none', () => {
  assert.deepEqual(changesOf([{ headers: ['X-Team: a'] }]), { lines: [], problems: [], mark: '' });
});

test("a secret removes the client's other credentials, and takes the short way if its API has no others", () => {
  assert.ok(removes(changesOf([], { ...KEY, credentials: ['x-key', 'authorization'] }), 'authorization'));
  assert.ok(changesOf([], { ...KEY, credentials: ['x-key'] }).fixed?.startsWith(`/${SINGLE}`));
});

test('a secret for some paths has a further step only if it removes credentials there', () => {
  const [plain, removing] = [{}, { credentials: ['authorization'] }].map((more) =>
    changesOf([], { ...KEY, paths: PATHS, ...more }),
  );
  assert.deepEqual([plain!.lines.length, removing!.lines.length], [3, 6]);
  assert.ok(removes(removing!, 'authorization'));
});

test('clauses with the same action share a result, and a header that fits a later clause is left alone', () => {
  const clause = (path: string, value: string, mismatch: NonNullable<HeaderMatch['mismatch']>): HttpRule => ({
    path,
    headerMatches: [{ name: 'x', value, mismatch }],
  });
  const [deleted, logged] = [TOKEN.remove, TOKEN.log].map((letter) => `.${token(letter, 'x')}.`);
  assert.deepEqual(outcomesOf(clause('/a', '1', 'DELETE'), clause('/b', '1', 'DELETE')), [deleted]);
  assert.deepEqual(outcomesOf(clause('/a', '1', 'DELETE'), clause('/b', '2', 'DELETE')), [
    deleted,
    '.',
    deleted,
  ]);
  assert.deepEqual(outcomesOf(clause('/a', '1', 'LOG'), clause('/b', '2', 'LOG')), [logged, logged]);
});

test('requests are refused if the clause of one change is too large, whatever the others are', () => {
  const matching = (name: string, value: string): HttpRule => ({
    headerMatches: [{ name, value, mismatch: 'DELETE' }],
  });
  const { problems } = changesOf([matching('a', 'v'), matching('b', 'v'.repeat(40_000))]);
  assert.ok(problems[0]?.startsWith(REFUSALS.rules));
});
