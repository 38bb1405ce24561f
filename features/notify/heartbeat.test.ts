import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { Heartbeat } from './heartbeat.ts';
import { writeWebhooks } from './receiver.test-support.ts';

function setUp() {
  const path = `${writeWebhooks('').folder}/heartbeat`;
  const gaps: number[] = [];
  /** Runs an agent that answers at these times. */
  const run = (...times: number[]): void => {
    const heartbeat = new Heartbeat(
      path,
      (ms) => gaps.push(ms),
      () => times.shift()!,
    );
    while (times.length > 0) heartbeat.beat();
  };
  return { path, gaps, run };
}

test('a gap of five seconds is reported once, within one agent and from one to the next', () => {
  const { gaps, run } = setUp();
  run(90_000, 94_999, 99_999, 101_000);
  run(103_000);
  run(118_000, 119_000);
  assert.deepEqual(gaps, [5000, 15_000]);
});

test('a heartbeat of another boot, or a damaged one, is no gap, and is replaced', () => {
  const { path, gaps, run } = setUp();
  run(1000);
  for (const text of [readFileSync(path, 'utf8').replace(/^./, 'x'), 'x'.repeat(100), '']) {
    writeFileSync(path, text);
    run(60_000);
    run(67_000);
  }
  assert.deepEqual(gaps, [7000, 7000, 7000]);
});
