import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PolicyRepository } from '../../network/index.ts';
import { cutRules, storeCuts } from './rules.ts';

function openPolicy(): PolicyRepository {
  const records = { get: async () => undefined, put: async () => {}, delete: async () => {} };
  return new PolicyRepository({ records, target: { apply: () => {}, check: () => {} } });
}

test('cutting the same containers again makes no revision, and several cuts end together', async () => {
  const policy = openPolicy();
  const first = await storeCuts(policy, ['web', 'db'], 'add');
  assert.deepEqual(await storeCuts(policy, ['db', 'web'], 'add'), first);
  await storeCuts(policy, ['cache'], 'add');
  await storeCuts(policy, ['web', 'db'], 'remove');
  assert.deepEqual(policy.rules, cutRules(['cache']));
});

test('cutting again restores a rule that an import has weakened', async () => {
  const policy = openPolicy();
  const [web, db] = cutRules(['web', 'db']);
  await policy.update(async ({ revision }) => ({
    revision: revision + 1,
    rules: [web!, { ...db!, egressDeny: [] }],
  }));
  await storeCuts(policy, ['web', 'db'], 'add');
  assert.deepEqual(policy.rules, [web, db]);
});
