import assert from 'node:assert/strict';
import test from 'node:test';
import type { Rule } from '../rule.ts';
import { compacted, compile, withCidrs, withCluster, withoutRules, withRules } from './compile.ts';
import type { CompiledPolicy } from './compiled-policy.ts';
import { differsBetween, RuleIndex } from './rule-index.ts';

const rule = (description: string, more: Rule = {}): Rule => ({
  description,
  endpointSelector: {},
  ingress: [{}],
  ...more,
});
const [A, B] = [rule('a'), rule('b', { egress: [{ toCIDR: ['10.0.0.0/8'] }] })];
const C = rule('c', { egress: [{ toFQDNs: [{ matchName: 'a.io' }] }, { toCIDR: ['10.1.0.0/16'] }] });

/** Returns the number and description of each rule that selects a container. */
function active({ rules }: CompiledPolicy): string {
  const selecting = RuleIndex.of(rules).selecting({ id: 256, labels: [] });
  return selecting.map((each) => `${each.number}${each.rule.description}`).join(' ');
}

test('rules keep their numbers when others are removed and added, and get them back when they return', () => {
  const removed = withoutRules(compile([A, B]), (each) => each === B);
  const added = withRules(removed, [C]);
  assert.deepEqual([removed, added, withRules(added, [A])].map(active), ['2b', '2b 3c', '1a 2b 3c']);
});

test('added rules bring their names and ranges, which wider ranges then contain', () => {
  const { names, nested } = withRules(compile([B]), [C]);
  assert.deepEqual([...names], ['a.io']);
  assert.deepEqual(nested.get('10.0.0.0/8'), ['10.0.0.0/8', '10.1.0.0/16']);
  assert.deepEqual(withCidrs(compile([B]), ['10.0.0.0/8']).cidrs, ['10.0.0.0/8']);
});

test('rules are numbered anew only if the removed ones and their ranges are too many', () => {
  const policy = withoutRules(compile([B, A]), (each) => each === A);
  assert.deepEqual(
    [2, 1].map((most) => active(compacted(policy, most))),
    ['2a', '1a'],
  );
  assert.deepEqual(compacted(policy, 1).cidrs, []);
});

test('a rule for a cluster follows the name of this one, and a removed rule stays removed', () => {
  const ofUs = rule('us', { endpointSelector: { matchLabels: { 'weir:cluster': 'us' } } });
  const policy = withoutRules(compile([A, ofUs]), (each) => each === ofUs);
  const named = withCluster(policy, 'us');
  assert.deepEqual([policy, named, withCluster(named, 'eu')].map(active), ['', '2us', '']);
  assert.equal(active(compile([ofUs, A], 'eu')), '2a');
});

test('ranges that a policy has already leave it the same object', () => {
  const policy = compile([B]);
  assert.equal(withCidrs(policy, ['10.0.0.0/8']), policy);
});

test('a subject of a rule differs between two policies if only one of them has that rule', () => {
  const ofWeb = rule('web', { endpointSelector: { matchLabels: { app: 'web' } } });
  const before = compile([A]);
  const after = withRules(before, [ofWeb]);
  const subjects = ['web', 'db'].map((app) => ({ id: 256, labels: [`container:app=${app}`] }));
  for (const differs of [
    differsBetween(before.rules, after.rules),
    differsBetween(after.rules, before.rules),
  ])
    assert.deepEqual(subjects.map(differs), [true, false]);
});
