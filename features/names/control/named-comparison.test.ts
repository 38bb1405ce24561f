import assert from 'node:assert/strict';
import { test } from 'node:test';
import { namedComparison } from './named-comparison.ts';

/** The addresses in `before` differ until the log is read, and those in `after` from then on. */
function open(before: string[], after: string[]) {
  const seen = { reads: 0, repaired: [] as string[] };
  const differences = () =>
    new Map(
      (seen.reads === 0 ? before : after).map((address) => [
        address,
        { address, container: 7, subject: 300 },
      ]),
    );
  const comparison = namedComparison(
    { differences, repair: (keys) => void seen.repaired.push(...Array.from(keys, ({ address }) => address)) },
    () => seen.reads++,
  );
  return { comparison, seen };
}

const { signal } = new AbortController();
const [LOGGED, WRONG, NEW] = ['198.51.100.1', '198.51.100.2', '198.51.100.3'];

test('an entry differs only if it does so before and after the log is read', async () => {
  const { comparison } = open([LOGGED, WRONG], [WRONG, NEW]);
  assert.deepEqual(await comparison.differences(signal), [
    `the datapath has other rules for ${WRONG} than its DNS names give`,
  ]);
});

test('a repair leaves the entries that the resolver has just written', async () => {
  const { comparison, seen } = open([LOGGED, WRONG], [WRONG, NEW]);
  await comparison.repair?.();
  assert.deepEqual(seen.repaired, [WRONG]);
});

test('without a difference, the log is not read', async () => {
  const { comparison, seen } = open([], [NEW]);
  assert.deepEqual([await comparison.differences(signal), seen.reads], [[], 0]);
});
