import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile, trace } from '../../../policy/index.ts';
import { mergeTraces, withNote } from '../cluster/merge.ts';
import { toApiResult } from '../result.ts';
import { type Step, withStep } from './steps.ts';

const PORT = { port: 80, protocol: 'TCP' } as const;
const STEP: Step = { verdict: 'none', reason: 'a published port' };
const INGRESS = 'ingress 80/TCP: the default isolation allows published ports';

const fromWorld = trace(
  compile([]),
  { source: ['reserved:world'], destination: ['weir:network=shop'], dports: [PORT], publishedPorts: [PORT] },
  { mode: 'default', groupOf: () => 1 },
);

test('the reason of a step replaces the remark that a side has no policy', () => {
  assert.equal(fromWorld.reason, `egress 80/TCP: no policy on this side; ${INGRESS}`);
  const { reason, lines } = withStep(fromWorld, STEP);
  assert.equal(reason, `a published port; ${INGRESS}`);
  assert.deepEqual(lines?.slice(-2), [`Reason: ${reason}`, 'Final verdict: ALLOWED']);
});

test('a step replaces that remark also in the trace of another host', () => {
  const merged = mergeTraces([{ node: 'two', result: fromWorld }]);
  assert.equal(withStep(merged, STEP).reason, `a published port; on host two, ${INGRESS}`);
});

test('a step keeps the whole reason of a result without a reason of the policy', () => {
  const merged = mergeTraces([{ node: 'two', result: toApiResult(fromWorld) }]);
  assert.equal(withStep(merged, STEP).reason, `a published port; on host two, ${fromWorld.reason}`);
});

test('a note is added to the reason and its line, and stays after a step', () => {
  const noted = withNote(fromWorld, 'a note');
  assert.deepEqual(noted.lines, fromWorld.lines.toSpliced(-2, 1, `Reason: ${fromWorld.reason}; a note`));
  assert.equal(withStep(noted, STEP).reason, `a published port; ${INGRESS}; a note`);
});
