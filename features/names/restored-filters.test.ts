import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AT_ONCE, RestoredFilters } from './restored-filters.ts';

const clientsOf = (count: number): { endpointId: number; needsResolver: boolean }[] =>
  Array.from({ length: count }, (_, endpointId) => ({ endpointId, needsResolver: false }));

test('after a start, each update renews the DNS filters of a limited number of containers, until all are done', () => {
  const clients = clientsOf(2 * AT_ONCE + 1);
  const filters = new RestoredFilters(clients);
  const postponed = [1, 2, 3, 4].map(() => filters.postpone(clients).size);
  assert.deepEqual(postponed, [AT_ONCE + 1, 1, 0, 0]);
});

test('the DNS filters of a new container, and of one whose queries the agent answers, are never postponed', () => {
  const restored = clientsOf(AT_ONCE + 2);
  const filters = new RestoredFilters(restored);
  restored.at(-1)!.needsResolver = true;
  const postponed = filters.postpone([...restored, { endpointId: 900, needsResolver: false }]);
  assert.deepEqual([...postponed], [restored.at(-2)]);
});
