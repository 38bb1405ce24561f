import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Starts } from './starts.ts';

test('a name has the first start of its latest container, and none if that is older than the agent', (context) => {
  context.mock.timers.enable({ apis: ['Date'] });
  const starts = new Starts();
  for (const [containerName, containerId] of ['a1', 'b2', 'a1', 'b3']) {
    starts.add({ containerName: containerName!, containerId: containerId! }, false);
    context.mock.timers.tick(1_000);
  }
  starts.add({ containerName: 'old', containerId: '4' }, true);
  assert.deepEqual(starts.list(), [
    { container: 'a', startedAt: '1970-01-01T00:00:00.000Z' },
    { container: 'b', startedAt: '1970-01-01T00:00:03.000Z' },
  ]);
});

test('of too many names, the one that has not started for the longest time is forgotten', () => {
  const starts = new Starts();
  const start = (containerName: string, containerId = containerName): void =>
    starts.add({ containerName, containerId }, false);
  for (let at = 0; at < 5_000; at++) start(`c${at}`);
  start('c0', 'again');
  start('last');
  const names = starts.list().map(({ container }) => container);
  assert.deepEqual([names.length, names[0], names.slice(-2)], [5_000, 'c2', ['c0', 'last']]);
});
