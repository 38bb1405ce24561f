import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkPolicyTexts } from './declared/declared-rules.ts';
import { getsSecret, mayShareAPath, secretEgressItems, secretPaths } from './secret-target.ts';
import { bindingProblem } from './secret-use.ts';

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
