import assert from 'node:assert/strict';
import test from 'node:test';
import { Timeline } from './timeline.ts';

/** Start and end in seconds. */
type Gap = [number, number, ('lost' | 'overload')?];

function timelineWith(...gaps: Gap[]): Timeline {
  const timeline = new Timeline(0);
  for (const [start, end, reason = 'lost'] of gaps)
    timeline.add({ start: start * 1000, end: end * 1000, reason });
  return timeline;
}

const gapsOf = (timeline: Timeline): string[] =>
  timeline.saved(0).gaps.map(({ start, end }) => `${start / 1000}-${end / 1000}`);

test('gaps with the same reason and at most five seconds between them are one, and an empty one is none', () => {
  const cases: [Gap, string[]][] = [
    [[35, 40], ['20-40']],
    [[10, 15], ['10-30']],
    [
      [36, 40],
      ['20-30', '36-40'],
    ],
    [
      [10, 14],
      ['10-14', '20-30'],
    ],
    [
      [25, 40, 'overload'],
      ['20-30', '25-40'],
    ],
    [[50, 50], ['20-30']],
  ];
  for (const [gap, expected] of cases) assert.deepEqual(gapsOf(timelineWith([20, 30], gap)), expected);
});

test('beyond 100 gaps, the closest two become one', () => {
  const timeline = timelineWith(...Array.from({ length: 100 }, (_, at): Gap => [at * 100, at * 100 + 1]));
  assert.equal(gapsOf(timeline).length, 100);
  timeline.add({ start: 110_000, end: 111_000, reason: 'lost' });
  assert.deepEqual(
    [gapsOf(timeline).length, gapsOf(timeline).slice(0, 3)],
    [100, ['0-1', '100-111', '200-201']],
  );
});

test('an answer has only the parts of gaps that lie in its time, and expired gaps are forgotten', () => {
  const timeline = timelineWith([10, 20], [40, 60], [200, 210]);
  assert.deepEqual(timeline.covered([{ since: 50_000, reason: 'asked' }], 100_000), {
    seconds: 50,
    reason: 'asked',
    gaps: [{ secondsAgo: 50, seconds: 10, reason: 'lost' }],
  });
  timeline.expire(50_000);
  assert.deepEqual(gapsOf(timeline), ['40-60', '200-210']);
});

test('a saved timeline that lacks a time is refused', () => {
  const saved = { ...timelineWith().saved(0), evictedUntil: Number.NaN };
  assert.throws(() => timelineWith().restore(saved, 0), /a time is missing/);
});
