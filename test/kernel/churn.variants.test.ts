/** Creates and removes many endpoints, and checks for leaks. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import { eventually, until } from '../../base/core/wait.test-support.ts';
import { hasFeature } from '../../base/kernel/index.ts';
import { Crowd } from './crowd.ts';
import type { Footprint } from './crowd.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';

await enterEmptyNamespace();

const CYCLES = sized(16, 16, 10_000);
const AT_ONCE = 4;
/**
 * Different label sets. Each has an identity, which stays allocated for a while after the last endpoint is removed.
 */
const KINDS = Math.min(20, CYCLES / 2);
/** Allowed growth, because V8 does not return all memory. */
const MAX_RSS_MB = 40;
const MAX_STORE_MB = 12;
/** Connections of the test, which the agent keeps open. */
const CONNECTIONS = 4;
/** Containers that exist during the whole test. */
const STAYING = 5;

/** Creates and removes containers, several at a time, numbered from `first`. */
async function churn(crowd: Crowd, first: number, count: number): Promise<void> {
  const lane = async (start: number): Promise<void> => {
    for (let number = start; number < first + count; number += AT_ONCE)
      await crowd.leave(await crowd.join(number, { kind: String(number % KINDS) }));
  };
  await Promise.all(Array.from({ length: AT_ONCE }, (_, index) => lane(first + index)));
  await until(
    'pinned links have replaced the tc filters',
    () => !hasFeature('tcx') || crowd.linked() === STAYING,
  );
}

/** Numbers that must be exactly the same afterwards. */
function counted(footprint: Footprint): object {
  return { ...footprint, rssMb: 0, storeMb: 0, fds: 0 };
}

test(`nothing leaks when ${CYCLES} endpoints are created and removed`, async (context) => {
  await using crowd = new Crowd();
  await crowd.start();
  await crowd.createNetwork();
  for (let number = 0; number < STAYING; number++) await crowd.join(1_000_000 + number, { kind: 'stays' });
  // one-time allocations are done by now, and the number of quarantined addresses has reached its maximum
  await churn(crowd, 0, CYCLES / 2);
  const before = await crowd.footprint();
  await churn(crowd, CYCLES, CYCLES);
  const after = await eventually(async () => {
    const now = await crowd.footprint();
    assert.deepEqual(counted(now), counted(before));
    return now;
  });
  context.diagnostic(JSON.stringify({ before, after }));
  assert.ok(after.fds <= before.fds + CONNECTIONS, `${before.fds} descriptors, then ${after.fds}`);
  assert.ok(after.rssMb - before.rssMb < MAX_RSS_MB, `${before.rssMb} MB, then ${after.rssMb}`);
  assert.ok(after.storeMb < MAX_STORE_MB, `${after.storeMb} MB in the store`);
});
