import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { BusyLoop } from './watchdog-state.ts';

function stat(state: string, userTicks = 0, systemTicks = 0): () => string {
  return () => `7 (a) b) ${state} 1 7 7 0 -1 4194560 1 0 0 0 ${userTicks} ${systemTicks} 0 0 20 0`;
}

test('an event loop that does not turn is busy while its thread uses the CPU, or waits for it or a disk', () => {
  const loop = new BusyLoop();
  const stats = [
    stat('S'),
    stat('R'),
    stat('D'),
    stat('S', 1),
    stat('S', 1, 1),
    stat('S', 1, 1),
    stat('T', 1, 1),
  ];
  assert.deepEqual(
    stats.map((each) => loop.isBusy(0, each)),
    [false, true, true, true, true, false, false],
  );
});

test('work counts as an endless loop after 120 checks, and a turn of the event loop starts the count again', () => {
  const loop = new BusyLoop();
  const running = (): string => readFileSync('/proc/thread-self/stat', 'utf8');
  const countBusy = (turns: number): number =>
    Array.from({ length: 200 }).filter(() => loop.isBusy(turns, running)).length;
  assert.deepEqual([countBusy(1), countBusy(2)], [120, 120]);
});
