import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { Question } from './read-body.ts';
import { ruleOut } from './rule-out.ts';

type Case = [body: string | Buffer, more?: Partial<Question>];
const FORM = { type: 'application/x-www-form-urlencoded' };
const PARTS = { type: 'multipart/form-data; boundary=b' };
const BINARY = { type: 'application/octet-stream' };
const GZIP = { ...BINARY, isWrapped: true, isGzip: true };
const part = (names: string): string => `--b\r\nContent-Disposition: form-data; ${names}\r\n\r\n{}\r\n--b--`;

function assertRuledOut(kinds: string[], cases: Case[]): void {
  const usual = {
    purpose: 'search',
    type: 'application/json',
    isWrapped: false,
    hasQuery: false,
    isWhole: true,
  } as const;
  for (const [body, more] of cases)
    assert.deepEqual(ruleOut({ ...usual, body: Buffer.from(body), ...more }), kinds, String(body));
}

test('REST, forms, uploads and git are neither GraphQL nor MCP', () => {
  assertRuledOut(
    ['graphql', 'mcp'],
    [
      [''],
      ['{"id":1,"method":"card","query":"is:open","extensions":[],"text":{"jsonrpc":1}}'],
      ['[{"query":{"match":{}}},1]'],
      ['grant_type=code&subquery=1', FORM],
      [part('name="file"; filename="query"'), PARTS],
      ['PK', { ...BINARY, isWhole: false }],
      [gzipSync('0011command=fetch').subarray(0, -8), { ...GZIP, isWhole: false }],
    ],
  );
});

test('what a lax server could read as MCP is not ruled out', () => {
  assertRuledOut(
    ['graphql'],
    [['{"jsonrpc":"2.0","extra":1}'], [' [{"Method":"tools\\/call"}]', BINARY], ['{"jſonrpc":1}']],
  );
});

test('what a lax server could read as GraphQL is not ruled out', () => {
  assertRuledOut(
    ['mcp'],
    [
      ['[{"Query":"mutation{a}"}]'],
      ['{"_json":[{"query":"mutation{a}"}]}'],
      ['{"extensions":{"persistedQuery":{}}}'],
      ['{"documentId":"1"}'],
      ['{"id":"1","variables":{}}'],
      ['mutation{a}', { type: 'application/graphql' }],
      ['a=1&%71uery=mutation{a}', FORM],
      ['{"a":"&query=mutation{a}&"}', { type: '' }],
      ['a=1', { ...FORM, isWhole: false }],
      [part('name="operations"'), PARTS],
      [part('name="q\\uery"'), PARTS],
      [part('name="file"'), { ...PARTS, isWhole: false }],
    ],
  );
});

test('nothing is ruled out for JSON that cannot be read to its end', () => {
  assertRuledOut(
    [],
    [
      ['{}', { isWhole: false }],
      [' ', { ...BINARY, isWhole: false }],
      ['{"method":"tools/call","method":"a"}'],
      ['/**/{}'],
      ['"{}"'],
      ['{}', { type: 'application/json; charset=utf-7' }],
      [Buffer.from('\ufeff{}', 'utf16le').swap16(), BINARY],
      ['x', { ...BINARY, isWrapped: true }],
      [gzipSync('x'.repeat(1 << 20)), GZIP],
    ],
  );
});

test('a value points to GraphQL or MCP only under the key at which servers look for it', () => {
  assertRuledOut(
    ['graphql', 'mcp'],
    [
      ['{"path":"tools/call"}'],
      ['{"text":"{ a }"}'],
      ['{"state":"persisted"}'],
      ['{"variables":[1]}'],
      ['[null]'],
    ],
  );
});
