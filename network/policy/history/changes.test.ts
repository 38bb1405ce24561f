import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Rule } from '../../../policy/index.ts';
import { ruleChanges } from './changes.ts';

const WEB = { labels: ['name=shop'], endpointSelector: { matchLabels: { app: 'web' } } };
const DB = { ...WEB, endpointSelector: { matchLabels: { app: 'db' } } };

test('a line that moves to a rule with another selector is shown with both selectors', () => {
  const before: Rule[] = [{ ...WEB, egress: [{}] }];
  const [change] = ruleChanges(before, [WEB, { ...DB, egress: [{}] }]);
  assert.deepEqual(change?.removed, ['{"matchLabels":{"app":"web"}} egress: {}']);
  assert.equal(change.added.at(-1), '{"matchLabels":{"app":"db"}} egress: {}');
});

test('an empty list has a line, and the description of an imported rule is a field like any other', () => {
  const [change] = ruleChanges([WEB], [{ ...WEB, description: 'no egress', egress: [] }]);
  assert.deepEqual(change?.added, ['description: "no egress"', 'egress: []']);
});
