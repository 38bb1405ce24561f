/** Many containers have the same rules, so a rule is rewritten and compiled at most once. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { Rule } from '../rule.ts';
import { compile } from './compile.ts';
import { effectiveRules } from './effective-rules.ts';
import { LabelIndex } from './label-index.ts';

const TO_NAME: Rule = { endpointSelector: {}, egress: [{ toFQDNs: [{ matchName: 'a.io' }] }] };
const TO_RANGE: Rule = { endpointSelector: {}, egress: [{ toCIDR: ['192.0.2.0/24'] }] };

test('inspection rewrites a rule with DNS names once, and leaves the others as they were compiled', () => {
  const { rules } = compile([TO_NAME, TO_RANGE, { endpointSelector: {}, inspect: { except: [] } }]);
  const [first, second] = [1, 2].map(() => effectiveRules(rules, 'default'));
  assert.notEqual(first?.[0]?.rule, TO_NAME);
  assert.equal(first?.[0]?.rule, second?.[0]?.rule);
  assert.equal(first?.[1], rules[1]);
});

test('the labels of an identity are parsed once', () => {
  const labels = ['container:app=web'];
  assert.equal(LabelIndex.of(labels), LabelIndex.of(labels));
});
