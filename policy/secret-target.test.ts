import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkPolicyTexts } from './declared/declared-rules.ts';
import { getsSecret, mayShareAPath, secretEgressItems, secretNames, secretPaths } from './secret-target.ts';
import { bindingProblem, fieldKey, type KnownSecret, secretBindings, secretProblem } from './secret-use.ts';

const TARGETS = ['a.test', '*.b.test/v1/.*', 'c.test:5000/token', 'c.test:5000/a{1,2}'];

test('the egress items of a secret are valid, and have its path only on port 443', () => {
  const items = secretEgressItems(TARGETS);
  assert.deepEqual(items, ['a.test:443', '*.b.test:443 /v1/.*', 'c.test:5000']);
  checkPolicyTexts({ egress: items.join(', ') }, 'label');
});

test('a request gets a secret only for the name, port and path of one item', () => {
  const gets = (name: string, port: number, path: string): boolean =>
    getsSecret(secretPaths(TARGETS, name, port), path);
  assert.deepEqual(
    [gets('a.test', 443, '/a//..'), gets('x.b.test', 443, '/v1/a?b=//'), gets('c.test', 5000, '/token')],
    [true, true, true],
  );
  assert.deepEqual(
    [gets('a.test', 5000, '/'), gets('c.test', 443, '/token'), gets('c.test', 5000, '/v1/a')],
    [false, false, false],
  );
  for (const path of ['/v1/../a', '/v1//a', '/v1/%252e%252e/a', '/v1/..%20/a', '/v1/%c0%ae'])
    assert.equal(gets('x.b.test', 443, path), false, path);
});

test('two patterns share no path if they start or end differently', () => {
  for (const [a, b] of [
    ['/a/.*', '/b/.*'],
    ['/a', '/a/.*'],
    ['/[^/]+/issues', '/[^/]+/pulls'],
  ] as const)
    assert.equal(mayShareAPath(a, b), false, `${a} ${b}`);
  for (const [a, b] of [
    ['/a', '/a'],
    ['/a/.*', '/a/b'],
    ['/a/?', '/a'],
    ['/a/.*', '/.*/b'],
    ['/a|/b', '/b'],
  ] as const)
    assert.equal(mayShareAPath(a, b), true, `${a} ${b}`);
});

test('rules can use a secret only for its names without a port or path', () => {
  const problem = (name: string, names = TARGETS): string | undefined =>
    bindingProblem({ name: 's', names }, name);
  assert.equal(problem('a.test'), undefined);
  assert.match(problem('x.b.test') ?? '', /only for TLS to port 443 of a\.test$/);
  assert.match(problem('c.test', TARGETS.slice(1)) ?? '', /only weir\.secrets supports/);
});

test('a secret without names can go anywhere, and one with names only to a verified one of them', () => {
  const secret = { name: 's', names: ['a.test', 'b.test'] };
  assert.equal(bindingProblem({ name: 's' }, undefined), undefined);
  assert.equal(bindingProblem(secret, 'b.test'), undefined);
  assert.match(bindingProblem({ name: 's', names: ['*'] }, undefined) ?? '', /only for TLS/);
});

test('the names of a secret are those of one port, or of all', () => {
  assert.deepEqual(secretNames(TARGETS), ['a.test', '*.b.test', 'c.test']);
  assert.deepEqual(secretNames(TARGETS, 5000), ['c.test']);
});

test('a secret that is missing or of another kind has a problem', () => {
  const problems = (secret?: Omit<KnownSecret, 'name'>): unknown[] =>
    (['headerMatches', 'terminatingTLS', 'originatingTLS'] as const).map((use) =>
      secretProblem(use, { namespace: 'n', name: 's' }, () => secret && { name: 's', ...secret })?.replace(
        `the secret n/s of ${use} `,
        '',
      ),
    );
  assert.equal(problems()[0], 'does not exist on this host');
  assert.deepEqual(problems({ value: 'v' }), [
    undefined,
    'has no certificate and key',
    'has no authority or certificate',
  ]);
  assert.deepEqual(problems({ certificate: 'c' }), ['has no value', undefined, undefined]);
  assert.deepEqual(problems({ authority: 'a' }), ['has no value', 'has no certificate and key', undefined]);
});

test('a secret sets a header only if it has both the header and names', () => {
  const bound = { names: ['a.test'], header: 'A' };
  const secrets = [bound, { names: bound.names }, { header: 'A' }, { header: 'B', bindings: [bound] }];
  assert.deepEqual(
    secrets.map((each) => secretBindings<string>(each)),
    [[bound], [], [], [bound]],
  );
});

test('the case counts for a parameter of the query, but not for a header', () => {
  assert.deepEqual(['X-Key', '?Key'].map(fieldKey), ['x-key', '?Key']);
});
