import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { answer } from './answer.ts';
import type { Value } from './spop.ts';

const CALL = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name: 'search' } });
const REST = '{"text":"a"}';

/** Returns the answer about a whole JSON body. HAProxy sends strings as bytes. */
function ask(content: string | Buffer, change: Record<string, Value | string> = {}): Record<string, string> {
  const body = Buffer.from(content);
  const usual = {
    purpose: 'body',
    type: 'application/json',
    types: 1,
    body,
    length: body.length,
    whole: true,
  };
  const values = Object.entries<Value | string>({ ...usual, ...change });
  return answer(
    new Map(values.map(([name, value]) => [name, typeof value === 'string' ? Buffer.from(value) : value])),
  );
}

test('a readable body gets its operations and the words that allow them, also without a purpose', () => {
  for (const purpose of ['body', undefined]) {
    const { words, not } = ask(CALL, { purpose });
    assert.deepEqual([words, not], ['tool search', 'graphql']);
  }
});

test('a body is unreadable if the server could read it differently, or if a part of it is missing', () => {
  const changes = [
    { upgrade: 'websocket' },
    { types: 2 },
    { encoding: 'br' },
    { whole: false },
    { length: 9_999 },
  ];
  for (const change of changes) {
    const { words, not } = ask(CALL, change);
    assert.deepEqual([words, not], [undefined, ''], JSON.stringify(change));
  }
});

test('a body is unpacked only if gzip is its one encoding, and nothing else is unclear', () => {
  const ruledOut = (change: object): string | undefined =>
    ask(gzipSync(REST), { encoding: 'gzip', encodings: 1, ...change })['not'];
  assert.deepEqual([{}, { encoding: 'br' }, { encodings: 2 }, { types: 2 }].map(ruledOut), [
    'graphql mcp',
    '',
    '',
    '',
  ]);
});

test('an unreadable body is a problem only if a rule depends on its operations', () => {
  const isProblem = (purpose: string | undefined, body: string): boolean => 'body' in ask(body, { purpose });
  assert.deepEqual(
    ['body', 'search', 'record', 'learn', undefined].map((purpose) => isProblem(purpose, '{')),
    [true, true, false, false, false],
  );
  assert.deepEqual([isProblem('search', REST), isProblem('body', REST)], [false, true]);
});
