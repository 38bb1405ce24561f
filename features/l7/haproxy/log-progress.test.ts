import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LogProgress } from './log-progress.ts';

/** Returns whether `catchUp` resolves without a wait for this log. `meanwhile` runs while HAProxy is asked for it. */
function catchesUp(progress: LogProgress, log: string, meanwhile = (): void => {}): Promise<boolean> {
  const readLog = async (): Promise<string> => {
    meanwhile();
    return `${log}\n`;
  };
  return progress.catchUp(readLog, AbortSignal.abort()).then(
    () => true,
    () => false,
  );
}

test('an empty log, or one that was read to its end, needs no wait', async () => {
  const progress = new LogProgress();
  progress.add(['a', 'b'], true);
  progress.add([], true);
  progress.add(['of a replaced process'], false);
  assert.ok(await catchesUp(progress, ''));
  assert.ok(await catchesUp(progress, 'a\nb\n'));
});

test('the newest line is waited for, also if later ones arrive with it', async () => {
  const progress = new LogProgress();
  progress.add(['a'], true);
  assert.equal(await catchesUp(progress, 'a\nb\n'), false);
  assert.ok(await catchesUp(progress, 'a\nb\n', () => progress.add(['b', 'c'], true)));
});
