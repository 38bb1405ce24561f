import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { buildSchema, graphqlSync } from 'graphql';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { packets, PUSH_TYPE, removal, update } from './bodies.test-support.ts';
import { bodyText, parseBodyText } from './body-text.ts';
import { type Question, readBody } from './read-body.ts';

const USUAL = {
  purpose: 'body',
  type: 'application/json',
  isWrapped: false,
  hasQuery: false,
  isWhole: true,
} as const;
const PUSH = { type: PUSH_TYPE };

/** Returns the kind and the operations, or the problem. */
function read(body: string | Buffer | object, change: Partial<Question> = {}): string {
  const bytes = Buffer.isBuffer(body)
    ? body
    : Buffer.from(typeof body === 'string' ? body : JSON.stringify(body));
  const found = readBody({ ...USUAL, body: bytes, ...change });
  assert.deepEqual(parseBodyText(bodyText(found)), found);
  return 'problem' in found ? found.problem : `${found.kind}: ${found.operations.join(', ')}`;
}

function assertProblems(
  cases: [body: string | Buffer | object, problem: string][],
  change: Partial<Question> = {},
): void {
  for (const [body, problem] of cases)
    assert.match(read(body, change), new RegExp(`^the body .*${problem}`), JSON.stringify(body));
}

const rpc = (method: unknown, params?: unknown): object => ({ jsonrpc: '2.0', id: 1, method, params });

test('a push has its refs and options, whether or not its pack has arrived', () => {
  const commands = packets(
    `shallow ${'a'.repeat(40)}\n`,
    `${update('refs/heads/a')}\0 report-status`,
    `${removal('refs/tags/ü,')}\n`,
  );
  const refs = 'git: push refs/heads/a, delete refs/tags/%C3%BC%2C';
  assert.equal(read(commands, PUSH), refs);
  assert.equal(read(`${commands}PACK0000`, { ...PUSH, isWhole: false }), refs);
  assert.equal(
    read(`${commands}${packets('ci.skip', 'title=a=b')}PACK`, PUSH),
    `${refs}, option ci.skip, option title`,
  );
  assert.equal(
    read(packets(`${'1'.repeat(64)} ${'0'.repeat(64)} refs/heads/a`), PUSH),
    'git: delete refs/heads/a',
  );
  assert.equal(read('0000', PUSH), 'git: ');
});

test('a push that a server could read in another way is unreadable', () => {
  const one = packets(update('refs/heads/a'));
  const refs = [
    'HEAD',
    'refs/heads/a/../main',
    'refs/heads//a',
    'refs/heads/.a',
    'refs/heads/a b',
    'refs/heads/a\nb',
    'refs/heads/a^',
    'refs/a@{1}',
    'refs/a/',
  ];
  assertProblems(
    [
      ...refs.map((ref): [string, string] => [packets(update(ref)), 'ref that git does not accept']),
      [packets('push-cert\0 report-status'), 'signed push'],
      [packets(`${'1'.repeat(40)} ${'0'.repeat(64)} refs/heads/a`), 'no command'],
      [`0000${one}`, 'data, but no command'],
      [`0001${one}`, 'format of packets'],
      [`0x10${one}`, 'format of packets'],
      [one.slice(0, -5), 'ends within'],
      [one + packets(' merge_request.auto_merge'), 'option without a plain name'],
      [packets(...Array.from({ length: 300 }, (_, at) => update(`refs/heads/${at}`))), 'too many operations'],
    ],
    PUSH,
  );
  assertProblems(
    [
      [one.slice(0, -4), 'first 60 KiB'],
      [one, 'first 60 KiB'],
      ['0000', 'no command'],
    ],
    { ...PUSH, isWhole: false },
  );
});

test('a mutation counts by its fields, also behind aliases, fragments and another operation', () => {
  const cases = {
    '{ mutation(a: "mutation { b }") } # mutation { c }': 'query',
    'mutation { addComment: merge(id: 1) { addComment } }': 'mutation merge',
    'mutation { ...A ... on Mutation { b @skip(if: true) } } fragment A on Mutation { a ...A }':
      'mutation a, mutation b',
    'query A { a } mutation B { b }': 'query, mutation b',
  };
  for (const [query, operations] of Object.entries(cases))
    assert.equal(
      read({ query, operationName: 'A', variables: { query: 'mutation { d }' } }),
      `graphql: ${operations}`,
    );
});

test('a GraphQL request that a server could read in another way is unreadable', () => {
  assertProblems([
    [{ query: '{ a }', id: '1' }, 'other keys'],
    ...[{ persistedQuery: {} }, { clientLibrary: {}, ClientLibrary: {} }, '{}', []].map(
      (extensions): [object, string] => [{ query: '{ a }', extensions }, 'extension'],
    ),
    [{ query: '{ a }', Query: 'mutation { a }' }, 'other keys'],
    [String.raw`{"query":"{ a }","\u0071uery":"mutation { a }"}`, 'key twice'],
    [[{ query: '{ a }' }], 'neither'],
    [{ id: '1' }, 'neither'],
    [{ query: 1 }, 'no GraphQL document'],
    [{ query: '{ a' }, 'not valid'],
    [{ query: '{a'.repeat(20_000) }, 'not valid'],
    [{ query: 'subscription { a }' }, 'subscription'],
    [{ query: 'mutation { ...A } fragment A on M { a } fragment A on M { b }' }, 'fragment twice'],
    [{ query: 'mutation { ...A }' }, 'does not define'],
    [{ query: 'fragment A on M { a }' }, 'no GraphQL operation'],
    ...['# \r', '# \u2028', '# \0', '{a(b: """\\""" """)}'].map((text): [object, string] => [
      { query: `{ a } ${text}` },
      'read differently',
    ]),
    ['\ufeff{"query":"{ a }"}', 'not JSON'],
    [Buffer.from('{"query":"{ a } #\xff"}', 'latin1'), 'not JSON'],
  ]);
});

test('a query passes with the extensions of Apollo Client, and with empty ones', () => {
  for (const extensions of [null, {}, { clientLibrary: { name: '@apollo/client', version: '4.1.6' } }])
    assert.equal(read({ query: '{ a }', operationName: null, variables: {}, extensions }), 'graphql: query');
});

test('a review has its event, wherever the request has put it', () => {
  const review = (input: string, variables?: unknown, defaults = ''): string =>
    read({ query: `mutation A${defaults} { addPullRequestReview(input: ${input}) { a } }`, variables })
      .replace('graphql: ', '')
      .replaceAll('mutation addPullRequestReview', '');
  assert.equal(review('$in', { in: { event: 'COMMENT', body: 'APPROVE' } }), '=COMMENT');
  assert.equal(review('{ body: "a", event: null }'), '=plain');
  for (const found of [
    review('{ event: APPROVE }'),
    review('$in', { in: { event: 'APPROVE' } }),
    review('$in', { in: [{ Event: 'APPROVE' }] }),
    review('{ event: $e }', { e: 'APPROVE' }),
    review('{ event: $e }', {}, '($e: E = APPROVE)'),
    review('$in', null, '($in: I = { event: APPROVE })'),
  ])
    assert.equal(found, '=APPROVE');
  assert.equal(review('{ event: COMMENT, event: APPROVE }'), '=COMMENT, =APPROVE');
  for (const found of [
    review('$in', '{"in": {"event": "APPROVE"}}'),
    review('{ event: [APPROVE] }'),
    review('{ event: $e }', { e: 1 }),
    review('{ event: OTHER }'),
  ])
    assert.equal(found, '');
});

test('other mutations have the state, the base and the quick actions that they set', () => {
  const cases = {
    'updatePullRequest(input: { body: "/tmp is full", baseRefName: null })': 'updatePullRequest=plain',
    'updatePullRequest(input: { state: CLOSED })': 'updatePullRequest=CLOSED',
    'updatePullRequest(input: { baseRefName: "a" })': 'updatePullRequest=base',
    'createNote(input: { body: """\n  a\n  /merge""" })': 'createNote=/merge',
    [String.raw`createNote(input: { body: "\\u002fmerge" })`]: 'createNote',
    'workItemUpdate(input: { descriptionWidget: { description: "/close" } })': 'workItemUpdate=/close',
  };
  for (const [field, name] of Object.entries(cases))
    assert.equal(read({ query: `mutation { ${field} { a } }` }), `graphql: mutation ${name}`);
});

test('a text has each quick action that GitLab could find in it', () => {
  const cases: [texts: unknown[], operations: string][] = [
    [['done', 'see /approve', '/usr/bin/a', '`/approve`', '/* a */', '', null], 'body=plain'],
    [
      ['/approve', 'a\r\n/APPROVE \r\nb', '/app\rrove', ' \ufeff/appro\0ve', '```\n/approve\n```'],
      'body=/approve',
    ],
    [['/label ~a\n/ship'], 'body=/label, field body=/ship'],
    [['/cloſe', '/label a\n/cloſe', ['/close'], 1], 'body'],
  ];
  for (const [texts, operations] of cases)
    for (const body of texts)
      assert.equal(read({ body }, { purpose: 'fields' }), `json: field ${operations}`, JSON.stringify(body));
});

test('an object that could approve or close is reported without a rule on fields, and with no other values', () => {
  for (const purpose of ['record', 'learn'] as const) {
    assert.equal(
      read({ event: 'APPROVE', state: 'secret', 'a=b': 1 }, { purpose }),
      'json: field event=APPROVE, field state, field a%3Db',
    );
    assertProblems([[{ event: 'click', a: 1 }, 'neither']], { purpose });
  }
  for (const purpose of ['body', 'search'] as const)
    assertProblems([[{ body: 'a' }, 'neither']], { purpose });
});

test("JSON passes with curl's default type, unless a server could find a field of a form in it", () => {
  const form = { type: 'application/x-www-form-urlencoded' };
  for (const type of [form.type, '', 'text/plain', 'Application/JSON; charset=UTF-8'])
    assert.equal(read({ query: '{ a(b: "c=d&e") }' }, { type }), 'graphql: query');
  assertProblems(
    ['&', ';'].map((sign) => [{ query: `{ a } #${sign}query=mutation{a}` }, 'Content-Type']),
    form,
  );
  const query = { query: '{ a }' };
  assertProblems([[query, 'Content-Type']], { type: 'application/json; charset=utf-16' });
  assertProblems([[query, 'compressed']], { isWrapped: true });
  assertProblems([[query, 'larger than']], { isWhole: false });
  assertProblems([[query, 'URL has a query']], { hasQuery: true });
});

test('a message of MCP has its tool or its method, and one that only keeps the session has none', () => {
  const session = [
    rpc('initialize'),
    rpc('tools/list'),
    rpc('notifications/initialized'),
    { jsonrpc: '2.0', id: 1, result: {} },
  ];
  assert.equal(read(session), 'mcp: ');
  const calls = [
    rpc('tools/call', { name: 'a b', arguments: { name: 'x' } }),
    rpc('Tools/Call', { name: 'c' }),
    rpc('resources/read'),
  ];
  assert.equal(read(calls, { hasQuery: true }), 'mcp: tool a%20b, tool c, call resources/read');
  assertProblems([
    ...[
      { name: 'a', Name: 'b' },
      { name: 'a ' },
      { name: ' a' },
      { name: 'ſ' },
      { name: ['a'] },
      ['a'],
      undefined,
    ].map((params): [object, string] => [rpc('tools/call', params), 'plain name']),
    ['{"jsonrpc":"2.0","method":"tools/call","params":{"name":"a","name":"b"}}', 'key twice'],
    [{ ...rpc('ping'), Method: 'tools/call' }, 'other keys'],
    [rpc(['tools/call']), 'plain method'],
    [rpc('tools/call '), 'plain method'],
    [[rpc('ping'), { method: 'tools/call' }], 'JSON-RPC'],
  ]);
});

test('for a rule on fields, an object has its keys', () => {
  assert.equal(
    read({ body: { a: 1 }, query: 1, '': 1 }, { purpose: 'fields' }),
    'json: field body, field query, field %20',
  );
  assertProblems([[[{ body: 1 }], 'neither']], { purpose: 'fields' });
});

test('fuzzing: whatever a GraphQL server runs of a random document, the checker has named', async () => {
  const schema = buildSchema('type Query { a: Int } type Mutation { a: Int, b: Int }');
  const parts = [
    'a',
    'b',
    'a: b',
    'c: a',
    '...F',
    '...G',
    '... { b }',
    '... on Mutation { ...G }',
    '# b\n',
    '#',
    ',',
    'a @include(if: true)',
  ];
  const set = fc
    .array(fc.constantFrom(...parts), { minLength: 1, maxLength: 3 })
    .map((list) => `{ ${list.join(' ')} }`);
  const document = fc
    .tuple(fc.constantFrom('mutation A', 'query A', 'query B { a } mutation A'), set, set, set)
    .map(
      ([start, own, first, second]) =>
        `${start} ${own}\nmutation Z { ...F ...G } fragment F on Mutation ${first}\nfragment G on Mutation ${second}`,
    );
  let runs = 0;
  const property = fc.property(document, (source) => {
    const run: string[] = [];
    const rootValue = { a: () => run.push('a'), b: () => run.push('b') };
    graphqlSync({ schema, source, rootValue, operationName: 'A' });
    const found = read({ query: source.replace('mutation Z { ...F ...G }', ''), operationName: 'A' });
    const isQuery = source.startsWith('query A');
    for (const name of run) assert.match(found, new RegExp(isQuery ? 'query' : `mutation ${name}`));
    runs += run.length;
  });
  await fc.assert(property, { numRuns: sized(300, 20_000) });
  assert.ok(runs > 20);
});

test('fuzzing: the checker reads a ref only if git accepts its name', async () => {
  const name = fc.string({
    unit: fc.constantFrom(...Array.from('aab//..@{~ *\\\tü')),
    minLength: 1,
    maxLength: 5,
  });
  const property = fc.property(name, (rest) => {
    if (read(packets(update(`refs/heads/${rest}`)), PUSH).startsWith('git:'))
      execFileSync('git', ['check-ref-format', `refs/heads/${rest}`]);
  });
  await fc.assert(property, { numRuns: sized(100, 5_000) });
});

test('fuzzing: a damaged body gets one safe line, and never has an operation that is not in its bytes', async () => {
  const samples: [string, Partial<Question>][] = [
    [`${packets(`${update('refs/heads/a')}\0x`, removal('refs/tags/b'))}${packets('c=d')}PACK`, PUSH],
    [
      JSON.stringify({
        query: 'mutation A { a: b ...F } fragment F on M { c(d: "e") }',
        variables: { a: [{}] },
      }),
      {},
    ],
    [JSON.stringify([rpc('tools/call', { name: 'a', arguments: {} }), rpc('prompts/get')]), {}],
  ];
  const edits = fc.array(
    fc.tuple(
      fc.nat(),
      fc.nat(3),
      fc.oneof(fc.constantFrom('', '"', '{', '}', '0', '\n', '0000'), fc.anyCharacter),
    ),
    { maxLength: 3 },
  );
  const property = fc.property(
    fc.constantFrom(...samples),
    edits,
    fc.boolean(),
    ([sample, change], list, isWhole) => {
      const text = list.reduce(
        (rest, [at, count, added]) =>
          rest.slice(0, at % rest.length) + added + rest.slice((at % rest.length) + count),
        sample,
      );
      const found = readBody({ ...USUAL, body: Buffer.from(text), isWhole, ...change });
      assert.match(bodyText(found), /^ (![ -~]+|(git|graphql|mcp) ([\w./:@+%-]+ )*)$/);
      assert.notDeepEqual(found, { problem: 'the body could not be read' });
      for (const each of 'problem' in found || text.includes('\\u') ? [] : found.operations)
        assert.ok(text.includes(decodeURIComponent(each.split(' ')[1] ?? '')) || text.includes('\\'), each);
    },
  );
  await fc.assert(property, { numRuns: sized(2_000, 200_000) });
});

test('JSON that is no object has a problem that says what was expected', () => {
  assertProblems([
    ['null', 'neither one GraphQL document'],
    ['[1]', 'neither one GraphQL document'],
    [[rpc('ping'), null], 'not JSON-RPC'],
  ]);
  assertProblems([['null', 'neither one GraphQL document']], { purpose: 'learn' });
});

test('one option without a plain name makes a push unreadable', () => {
  const body = packets(`${update('refs/heads/a')}\0 push-options`) + packets('ci.skip', 'a b');
  assertProblems([[body, 'option without a plain name']], PUSH);
});

test('the event of a review is found beside a null, in a variable without a default', () => {
  const query = 'mutation($in: Input) { addPullRequestReview(input: $in) { id } }';
  const variables = { in: { body: null, event: 'APPROVE' } };
  assert.match(read({ query, variables }), /addPullRequestReview=APPROVE/i);
});

test('a state that is no string counts as any state, and only the fields that can decide get a value', () => {
  assert.equal(
    read({ state: ['open'], title: 'closed' }, { purpose: 'fields' }),
    'json: field state, field title',
  );
});
