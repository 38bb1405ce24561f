import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Rule } from '../../policy/index.ts';
import { policyDifference } from './difference.ts';

function labelled(name: string, ingress: NonNullable<Rule['ingress']> = [{}]): Rule {
  return { labels: [name], endpointSelector: {}, ingress };
}

test('rules with the same labels are added, replaced or removed as a group, without their content', () => {
  const before = [labelled('same'), labelled('changed'), labelled('gone')];
  const after = [labelled('same'), labelled('changed', []), labelled('new'), labelled('new', [])];
  assert.deepEqual(policyDifference(before, after), {
    added: [{ labels: ['new'], rules: 2 }],
    replaced: [{ labels: ['changed'], rules: 1 }],
    removed: [{ labels: ['gone'], rules: 1 }],
  });
});

test('each rule without labels is described by its selector', () => {
  const selectors = [{ endpointSelector: { matchLabels: { app: 'web' } } }, { nodeSelector: {} }];
  const { added } = policyDifference(
    [],
    selectors.map((selector) => ({ ...selector, ingress: [{}] })),
  );
  assert.deepEqual(
    added,
    selectors.map((selector) => ({ labels: [], rules: 1, ...selector })),
  );
});
