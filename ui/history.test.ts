import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { type Answer, HistoryReader } from './history.ts';
import { part } from './model/sample.test-support.ts';
import { Traffic } from './model/traffic.ts';

const MONTH = 30 * 86_400;

const answerFor = (seconds: number): Answer => ({
  edges: [part({ connections: seconds })],
  hosts: [{ node: 'one', seconds, reason: 'asked' }],
  unavailable: [],
  coverage: [`${seconds}`],
});

test('in ten minutes, a month is read twice and the last minute every three seconds', async () => {
  const asked: number[] = [];
  let nowMs = 0;
  const read = async (seconds: number): Promise<Answer> => (asked.push(seconds), answerFor(seconds));
  const reader = new HistoryReader(new Traffic(), { read, nowMs: () => nowMs, onChange: () => {} });
  for (; nowMs < 600_000; nowMs += 1000) {
    reader.need(MONTH);
    await turn();
  }
  assert.deepEqual(
    [MONTH, 60].map((seconds) => asked.filter((each) => each === seconds).length),
    [2, 200],
  );
});

test('a late answer for a time that is no longer chosen is ignored', async () => {
  const traffic = new Traffic();
  const read = async (seconds: number): Promise<Answer> => {
    if (seconds === MONTH) await turn();
    return answerFor(seconds);
  };
  const reader = new HistoryReader(traffic, { read, nowMs: () => 0, onChange: () => {} });
  reader.need(MONTH);
  reader.need(600);
  await turn();
  assert.deepEqual(reader.coverage?.lines, ['600']);
  assert.equal(traffic.edges.get('app db allowed')?.summary.totals.connections, 600);
});
