import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '../../base/command/index.ts';
import { CHANGES, READS } from './calls.ts';
import { CHANGE_OPERATIONS, READ_OPERATIONS } from './operations.ts';

/** Returns the operations that these calls of the page use. */
async function usedOperations(
  calls: Iterable<(client: Client, input: never) => Promise<unknown>>,
): Promise<Set<string>> {
  const used = new Set<string>();
  const call = (operation: string): Promise<unknown> => {
    used.add(operation);
    return Promise.resolve([{ name: 'manual' }]);
  };
  // A call may fail on this answer, after it has used its operations.
  for (const each of calls) await each({ call } as never, new URLSearchParams() as never).catch(() => {});
  return used;
}

test("the page's server may call exactly the operations that the page uses", async () => {
  const reads = await usedOperations(READS.values());
  assert.deepEqual(new Set(READ_OPERATIONS), reads.add('flows').add('getVersion'));
  assert.deepEqual(new Set(CHANGE_OPERATIONS), await usedOperations(CHANGES.values()));
});
