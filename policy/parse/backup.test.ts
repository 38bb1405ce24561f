import assert from 'node:assert/strict';
import test from 'node:test';
import { rejects } from './invalid-policy.test-support.ts';
import { parsePolicy } from './parse.ts';

const RULES = [{ labels: ['unspec:name=web'], endpointSelector: {}, ingress: [{}] }];
const NETWORK = { key: 'networks/shop', value: { Name: 'shop' } };

function backup(rules: unknown, change: object = {}): string {
  const entries = [NETWORK, { key: 'policy/rules', value: { revision: 7, rules } }];
  return JSON.stringify({ version: 1, cluster: 'default', entries, ...change }, undefined, 2);
}

test('a backup of a cluster has the rules of its policy, also one without a version', () => {
  for (const change of [{}, { version: undefined }])
    assert.deepEqual(parsePolicy(backup(RULES, change), 'f'), parsePolicy(JSON.stringify(RULES), 'f'));
  assert.deepEqual(parsePolicy(backup([]), 'f'), []);
});

rejects([
  {
    name: 'a newer backup',
    text: backup(RULES, { version: 2 }),
    says: 'format version "2" is not supported',
  },
  { name: 'a backup without a policy', text: backup(RULES, { entries: [NETWORK] }), says: 'has no policy' },
  { name: 'a backup without rules', text: backup(undefined), says: 'has no policy' },
  { name: 'a wrong rule in a backup', text: backup([{ ingres: [] }]), says: '$.entries[1].value.rules[0]' },
]);
