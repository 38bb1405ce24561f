/** Asserts that no endpoint is left in the endpoint table, the datapath, the identities or the store. */
import assert from 'node:assert/strict';
import type { FakeHost } from './host.test-support.ts';

export function assertEmpty(host: FakeHost): void {
  assert.deepEqual(host.endpoints.list(), []);
  assert.deepEqual([...host.datapath.specs.keys()], []);
  assert.deepEqual([...host.identities.held.keys()], []);
  assert.deepEqual(
    [...host.records.kept.keys()].filter((key) => key.startsWith('endpoints/')),
    [],
  );
}
