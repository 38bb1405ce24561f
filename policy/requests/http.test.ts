import assert from 'node:assert/strict';
import test from 'node:test';
import type { HeaderMatch, HttpRule } from '../rule.ts';
import { allowsEveryRequest, decideHttp, headerChanges } from './http.ts';
import type { HttpRequest } from './request.ts';

const layersOf = (...layers: HttpRule[][]) =>
  layers.map((layer) => layer.map((match) => ({ rule: 1, match })));
const matching = (...headerMatches: HeaderMatch[]): HttpRule => ({ headerMatches });
const QUERY: HttpRule['body'] & object = { kind: 'graphql', operations: ['query'] };
const SECRET = { name: 'key', secret: { name: 's' }, value: 'v' };

function request(line: string, ...headers: string[]): HttpRequest {
  const [method = '', path = ''] = line.split(' ');
  const pairs = headers
    .map((text) => text.split(': '))
    .map(([name = '', value = '']) => [name, value] as const);
  return { kind: 'http', method, path, host: 'a.io', headers: pairs };
}

function allows(rule: HttpRule, line: string, ...headers: string[]): boolean {
  return decideHttp(layersOf([rule]), request(line, ...headers)).isAllowed;
}

test('a filter allows every request only if each layer has the empty rule', () => {
  const get = { method: 'GET' };
  assert.deepEqual(
    [layersOf(), layersOf([get, {}], [{}]), layersOf([{}], [get]), layersOf([])].map(allowsEveryRequest),
    [true, true, false, false],
  );
});

test('a rule for reading refuses a body and an upgrade, and one for queries a query in the URL', () => {
  const headers = [
    'Content-Length: 0',
    'X-Upgrade: 1',
    'Content-Length: 01',
    'Transfer-Encoding: chunked',
    'Upgrade: a',
  ];
  const passing = (rule: HttpRule): string[] =>
    headers.filter((each) => allows(rule, 'GET /', 'Accept: a', each));
  assert.deepEqual(passing({ body: 'none' }), headers.slice(0, 2));
  assert.deepEqual(passing({ body: QUERY }), headers);
  assert.deepEqual(passing({}), headers);
  assert.deepEqual(
    ([QUERY, 'none'] as const).map((body) => allows({ body }, 'POST /graphql?query=a')),
    [false, true],
  );
});

test('a header with a secret needs its value, and one with an action denies nothing', () => {
  const { value: _, ...missing } = SECRET;
  assert.deepEqual(
    [allows(matching(SECRET), 'GET /', 'Key: v'), allows(matching(SECRET), 'GET /', 'Key: w')],
    [true, false],
  );
  assert.equal(allows(matching(missing), 'GET /', 'Key: v'), false);
  assert.equal(allows(matching({ ...missing, mismatch: 'ADD' }), 'GET /'), false);
  assert.equal(allows(matching({ ...SECRET, mismatch: 'ADD' }), 'GET /'), true);
  assert.equal(allows({ headers: ['A', 'B'] }, 'GET /', 'A: 1'), false);
});

test('TRACE is denied if the proxy would put a secret into it', () => {
  const other = { name: 'a', value: 'b', mismatch: 'ADD' } as const;
  const actions = ['ADD', 'REPLACE', 'DELETE', 'LOG'] as const;
  assert.deepEqual(
    actions.map((mismatch) => allows(matching(other, { ...SECRET, mismatch }), 'trace /')),
    [false, false, true, true],
  );
  assert.ok(allows(matching(other), 'TRACE /'));
});

test('of the clauses that fit, the last action on a header counts, and only if the header differs', () => {
  const [first, last, log, same, logsSame, ofPut]: HeaderMatch[] = [
    { name: 'a', value: '1', mismatch: 'ADD' },
    { name: 'a', value: '2', mismatch: 'REPLACE' },
    { name: 'a', value: '3', mismatch: 'LOG' },
    { name: 'b', value: '1', mismatch: 'REPLACE' },
    { name: 'a', value: '0', mismatch: 'LOG' },
    { name: 'c', value: '1', mismatch: 'ADD' },
  ];
  const layers = layersOf(
    [matching(first!, same!), { method: 'PUT', ...matching(ofPut!) }],
    [matching(last!, log!, logsSame!, { name: 'A' })],
  );
  assert.deepEqual(headerChanges(layers, request('GET /', 'A: 0', 'B: 1')), [last, log]);
});

test('a rule with operations checks a body that is known, and a query of MCP does not keep it from that', () => {
  const body = { kind: 'mcp' as const, operations: ['tool a'] };
  const allowsTool = (name: string): boolean =>
    decideHttp(layersOf([{ body }]), {
      ...request('POST /mcp?session=1'),
      body: { ...body, operations: [`tool ${name}`] },
    }).isAllowed;
  assert.deepEqual(['a', 'b'].map(allowsTool), [true, false]);
});
