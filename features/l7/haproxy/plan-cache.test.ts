import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PlanCache } from './plan-cache.ts';

test('a result stays while each plan uses it, and is forgotten after a plan without it', () => {
  const cache = new PlanCache();
  const inNextPlan = (): string[] => (cache.nextRound(), cache.refusalLines(513, ['*.example']));
  const first = inNextPlan();
  assert.equal(inNextPlan(), first);
  cache.nextRound();
  assert.notEqual(inNextPlan(), first);
});
