import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PolicyRevisions } from './revisions.ts';

test('an event is mapped to the rule of its own revision, for the last 16 revisions', () => {
  const revisions = new PolicyRevisions();
  for (let revision = 1; revision <= 17; revision++)
    revisions.add(revision * 10, revision, [
      { labels: [`of ${revision}`], log: { value: `log ${revision}` } },
    ]);
  assert.deepEqual(
    [19, 20, 29, 30, 999].map((generation) => revisions.revisionOf(generation)),
    [0, 2, 2, 3, 17],
  );
  assert.deepEqual([revisions.ruleLabels(1, 2), revisions.ruleLog(1, 2)], [['of 2'], 'log 2']);
  assert.deepEqual([revisions.ruleLabels(1, 1), revisions.ruleLabels(2, 2)], [[], []]);
});
