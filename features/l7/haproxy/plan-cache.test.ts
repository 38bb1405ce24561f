import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PEM } from './example.test-support.ts';
import { InterceptionPlanner } from './interception-plan.ts';
import { PlanCache } from './plan-cache.ts';

test('a result stays while each plan uses it, and is forgotten after a plan without it', () => {
  const cache = new PlanCache();
  const inNextPlan = (): string[] => (cache.nextRound(), cache.refusalLines(513, ['*.example']));
  const first = inNextPlan();
  assert.equal(inNextPlan(), first);
  cache.nextRound();
  assert.notEqual(inNextPlan(), first);
});

test('a key is checked once, and does not stay in memory after its site has gone', () => {
  const planner = new InterceptionPlanner();
  const sites = [{ names: [{ name: '*.example', certificate: PEM }], headers: [] }];
  const fileOf = (): unknown => planner.plan([{ number: 513, kind: 'tls', sites }], '').certificates[0];
  const first = fileOf();
  assert.equal(fileOf(), first);
  planner.plan([], '');
  assert.notEqual(fileOf(), first);
});
