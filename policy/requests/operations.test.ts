import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../base/core/random.test-support.ts';
import { assertRefusals } from '../declared/refusal.test-support.ts';
import { parseOperations, parseRequest } from '../declared/request-text.ts';
import {
  allowingWords,
  allowsBody,
  mayHaveOperation,
  operation,
  operationPattern,
  type Operations,
  operationWords,
  withAllValues,
} from './operations.ts';

const of = (text: string): Operations => parseOperations(text.split(' '));

test('an entry lists verbs with their names, and a ref without refs/ is a branch', () => {
  assert.deepEqual(of('push agent/*|refs/tags/v1 delete bü%2ca option ci.skip'), {
    kind: 'git',
    operations: [
      'push refs/heads/agent/*',
      'push refs/tags/v1',
      'delete refs/heads/b%C3%BC%2Ca',
      'option ci.skip',
    ],
  });
  assert.deepEqual(of('query mutation query').operations, ['query', 'mutation query']);
});

test('operations imply POST, and for MCP also the requests of a session without a body', () => {
  const rules = (text: string): string[] =>
    (parseRequest(text).http ?? []).map(
      ({ method, body }) => `${method} ${typeof body === 'object' ? body.kind : body}`,
    );
  assert.deepEqual(
    ['/mcp tool a', 'POST /mcp tool a', '/graphql query', 'delete /a', 'query /a'].map(rules),
    [
      ['POST mcp', 'GET|DELETE none'],
      ['POST mcp'],
      ['POST graphql'],
      ['DELETE undefined'],
      ['QUERY undefined'],
    ],
  );
});

test('a wrong list of operations is refused with the right form', () => {
  assertRefusals(parseRequest, {
    'PUT /a push main': '"push" needs POST and a path',
    'PUT|DELETE /a field a': '"field" needs POST or PUT or PATCH and a path',
    '/a mutation addComment=plain': 'cannot check the value in "addComment=plain"',
    '/a field title=a': 'cannot check the value',
    'POST tool a': '"tool" needs POST and a path',
    '/a push': '"push" lacks a name',
    '/a tool a||b': '"tool" lacks a name',
    '/a tool a b': '"b" is not expected here (write | between names',
    '/a tool a b.io:443': 'a comma is missing',
    '/a tool a query': 'are for different requests',
    '/a push agent/.*': 'write * for any text',
    '/a tool delete_.*': 'write * for any text',
    '/a tool (a|b)': 'write * for any text',
    '/a push v1.*': '',
    [`/a tool ${'a'.repeat(4001)}`]: 'too long',
  });
});

test('an allow needs every operation of a body, and a denial any one in any case', () => {
  const rule = of('push a/*/z|b*b');
  const verdicts = (text: string): boolean[] => [
    allowsBody(rule, of(text)),
    mayHaveOperation(rule, of(text)),
  ];
  assert.deepEqual(verdicts('push a/x/y/z|bb'), [true, true]);
  assert.deepEqual(verdicts('push bb|main'), [false, true]);
  assert.deepEqual(verdicts('push BB'), [false, true]);
  for (const text of ['push b', 'push a/z', 'push xbb', 'push bbx', 'delete bb'])
    assert.deepEqual(verdicts(text), [false, false], text);
  for (const body of [{ problem: '' }, { kind: 'mcp' as const, operations: [] }])
    assert.deepEqual([allowsBody(rule, body), mayHaveOperation(rule, body)], [false, true]);
});

test('a name stands for all its values, and a wildcard in a name matches no value', () => {
  const allows = (rule: string, body: string): boolean =>
    allowsBody(parseRequest(`/a ${rule}`).http![0]!.body as Operations, of(body));
  for (const rule of ['field body', 'field *', 'field *dy', 'field body=/Close', 'field body=/*'])
    assert.ok(allows(rule, 'field body=/close'), rule);
  for (const rule of ['field body=plain', 'field *close', 'field *e*', 'field note=/close'])
    assert.ok(!allows(rule, 'field body=/close'), rule);
  assert.ok(!allows('field body=*', 'field body'));
  assert.ok(allows('mutation updatePullRequest', 'mutation updatePullRequest=CLOSED'));
  assert.equal(
    operationWords((parseRequest('/a field body').http![0]!.body as Operations).operations),
    'field body',
  );
});

test('the words for any operations allow these, and no others', async () => {
  const name = fc.string({
    unit: fc.oneof(fc.constantFrom(...Array.from('ab*|%/ ,.'), 'refs/'), fc.anyCharacter),
    minLength: 1,
    maxLength: 6,
  });
  const operations = fc.array(
    fc
      .tuple(fc.constantFrom('push', 'delete'), fc.constantFrom('refs/heads/', 'refs/tags/'), name)
      .map(([verb, start, rest]) => operation(verb, start + rest)),
    { minLength: 1, maxLength: 3 },
  );
  await fc.assert(
    fc.property(operations, operations, (own, others) => {
      fc.pre(!own.some((each) => each.includes('.+')));
      const rule = of(operationWords(own));
      assert.match(operationWords(own), /^[\w./:@+%| -]+$/);
      assert.ok(allowsBody(rule, { kind: 'git', operations: own }));
      assert.equal(
        allowsBody(rule, { kind: 'git', operations: others }),
        others.every((each) => own.includes(each)),
      );
    }),
  );
});

test('a pattern for all values is written if its operation is not listed without a value', () => {
  assert.equal(operationWords(['field state=*']), 'field state=*');
});

test('only an operation that can have a value gets a pattern for its values', () => {
  assert.deepEqual(withAllValues(['field title', 'field state']), [
    'field title',
    'field state',
    'field state=*',
  ]);
  assert.deepEqual(
    ['state=Open', 'title=a'].map((name) => operationPattern('field', name)),
    ['field state=Open', 'field title%3Da'],
  );
});

test('a body without operations needs an entry only with MCP', () => {
  assert.deepEqual(
    [of('tool a'), ...(['mcp', 'git'] as const).map((kind) => ({ kind, operations: [] }))].map(allowingWords),
    ['tool a', 'call initialize', undefined],
  );
});

test('only the name of a ref loses the prefix of branches', () => {
  assert.equal(operationWords(['option refs/heads/a', 'push refs/heads/a']), 'option refs/heads/a push a');
});

test('each part of a pattern must occur in the name', () => {
  assert.deepEqual(
    ['tool axbxc', 'tool axxxxxxxc'].map((body) => allowsBody(of('tool a*b*c'), of(body))),
    [true, false],
  );
});
