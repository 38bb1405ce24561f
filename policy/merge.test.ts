import assert from 'node:assert/strict';
import test from 'node:test';
import { UserError } from '../base/core/index.ts';
import { sized } from '../base/core/long.test-support.ts';
import * as fc from '../base/core/random.test-support.ts';
import { deleteRules, mergeRules, selectRules } from './merge.ts';
import { parsePolicy } from './parse/parse.ts';
import * as random from './resolve/random-policy.test-support.ts';
import type { Rule } from './rule.ts';

/** Creates a rule that differs from others by its port. */
function rule(port: number, ...labels: string[]): Rule {
  const [made] = parsePolicy(
    JSON.stringify({ labels, endpointSelector: {}, ingress: [{ toPorts: [{ ports: [{ port }] }] }] }),
    'test',
  );
  assert.ok(made);
  return made;
}

const MERGES: { name: string; current: Rule[]; imported: Rule[]; replaceAll?: true; merged: Rule[] }[] = [
  { name: 'appends new rules', current: [rule(1)], imported: [rule(2)], merged: [rule(1), rule(2)] },
  {
    name: 'does not add an identical rule without labels again',
    current: [rule(1)],
    imported: [rule(1)],
    merged: [rule(1)],
  },
  {
    name: 'replaces a rule with equal labels in place, whatever the order of the labels',
    current: [rule(1, 'a=1', 'b=2'), rule(9)],
    imported: [rule(2, 'b=2', 'a=1')],
    merged: [rule(2, 'a=1', 'b=2'), rule(9)],
  },
  {
    name: 'replaces all rules with equal labels by one',
    current: [rule(1, 'a=1'), rule(9), rule(2, 'a=1')],
    imported: [rule(3, 'a=1')],
    merged: [rule(3, 'a=1'), rule(9)],
  },
  {
    name: 'keeps several imported rules with equal labels together',
    current: [rule(1, 'a=1'), rule(9)],
    imported: [rule(2, 'a=1'), rule(3, 'a=1')],
    merged: [rule(2, 'a=1'), rule(3, 'a=1'), rule(9)],
  },
  {
    name: 'does not replace a rule that has only some of the labels',
    current: [rule(1, 'a=1', 'b=2')],
    imported: [rule(2, 'a=1')],
    merged: [rule(1, 'a=1', 'b=2'), rule(2, 'a=1')],
  },
  {
    name: 'does not replace a rule whose label has another source',
    current: [rule(1, 'a=1')],
    imported: [rule(2, 'k8s:a=1')],
    merged: [rule(1, 'a=1'), rule(2, 'k8s:a=1')],
  },
  {
    name: 'removes all current rules with replaceAll',
    current: [rule(1), rule(2, 'a=1')],
    imported: [rule(3), rule(3)],
    replaceAll: true,
    merged: [rule(3)],
  },
];

for (const { name, current, imported, replaceAll = false, merged } of MERGES) {
  test(name, () => assert.deepEqual(mergeRules(current, imported, { replaceAll }), merged));
}

test('importing a file twice gives the same rules as importing it once', async () => {
  const rules = random.rules.map((texts) => parsePolicy(JSON.stringify(texts), 'random'));
  await fc.assert(
    fc.property(rules, rules, (first, second) => {
      const current = mergeRules([], first, { replaceAll: false });
      const once = mergeRules(current, second, { replaceAll: false });
      assert.deepEqual(mergeRules(once, second, { replaceAll: false }), once);
      const texts = new Set(once.map((each) => JSON.stringify(each)));
      for (const each of second) assert.ok(texts.has(JSON.stringify(each)));
    }),
    { numRuns: sized(30, 200) },
  );
});

test('selects and deletes rules that have all given labels, from any source unless one is given', () => {
  const rules = [rule(1, 'name=a', 'team=x'), rule(2, 'k8s:name=a'), rule(3)];
  assert.deepEqual(selectRules(rules, ['name=a']), rules.slice(0, 2));
  assert.deepEqual(selectRules(rules, ['k8s:name=a']), [rules[1]]);
  assert.deepEqual(selectRules(rules, ['name=a', 'team=x']), [rules[0]]);
  assert.deepEqual(selectRules(rules, []), rules);
  assert.deepEqual(deleteRules(rules, ['name=a']), [rules[2]]);
  assert.deepEqual(deleteRules(rules, ['name=b']), rules);
  assert.deepEqual(deleteRules(rules, []), rules);
  assert.throws(() => selectRules(rules, ['a b']), UserError);
});

test('replaceAll keeps the rules of weir firewall set', () => {
  const ofFirewall = rule(1, 'a=1', 'weir:firewall=all');
  assert.deepEqual(mergeRules([rule(2, 'a=1'), ofFirewall], [rule(3)], { replaceAll: true }), [
    ofFirewall,
    rule(3),
  ]);
});

test('only the labels of a policy object with its kind make an import replace a rule with other labels', () => {
  const [name, kind] = ['name=p', 'derived-from=NetworkPolicy'].map((text) => `io.cilium.k8s.policy.${text}`);
  const countAfter = (...labels: string[]): number =>
    mergeRules([rule(1, 'a=1', ...labels)], [rule(2, 'a=2', ...labels)], { replaceAll: false }).length;
  assert.deepEqual(
    [countAfter(`k8s:${name}`, `k8s:${kind}`), countAfter(`k8s:${name}`), countAfter(name!, kind!)],
    [1, 2, 2],
  );
});
