import assert from 'node:assert/strict';
import { test } from 'node:test';
import { timeText, WallClock } from './wall-clock.ts';

const BOOT = Date.UTC(2026, 0, 2, 3, 4, 5);

function setUp(): { wall: WallClock; state: { now: number; monotonic: bigint } } {
  const state = { now: BOOT, monotonic: 0n };
  return { state, wall: new WallClock({ now: () => state.now }, () => state.monotonic) };
}

test('converts monotonic nanoseconds to UTC', () => {
  const { wall } = setUp();
  assert.equal(timeText(wall.convert(1_000_000_007n)), '2026-01-02T03:04:06.000000007Z');
});

test('ignores the rounding of a wall clock with millisecond resolution', () => {
  const { wall, state } = setUp();
  state.monotonic = 2_000_900_000n;
  state.now = BOOT + 2_000;
  assert.equal(timeText(wall.convert(2_000_000_005n)), '2026-01-02T03:04:07.000000005Z');
});

test('uses the new time after the wall clock was set', () => {
  const { wall, state } = setUp();
  state.monotonic = 2_000_000_000n;
  state.now = BOOT + 62_000;
  assert.equal(timeText(wall.convert(2_000_000_000n)), '2026-01-02T03:05:07.000000000Z');
});

test('uses CLOCK_MONOTONIC by default', () => {
  const before = process.hrtime.bigint();
  const wall = new WallClock({ now: () => BOOT });
  const time = Date.parse(timeText(wall.convert(process.hrtime.bigint())));
  const passedMs = Number(process.hrtime.bigint() - before) / 1e6;
  assert.ok(Math.abs(time - BOOT) <= passedMs + 1);
});
