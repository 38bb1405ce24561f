import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { LogProgress } from './log-progress.ts';
import { serveSocket } from './runtime.test-support.ts';

/** Returns whether `catchUp` resolves. `meanwhile` runs when HAProxy is asked, whose log has these lines. */
async function catchesUp(
  context: TestContext,
  progress: LogProgress,
  log: string,
  meanwhile = (): void => {},
): Promise<boolean> {
  const socket = await serveSocket(context, (connection) =>
    connection.on('data', () => {
      meanwhile();
      connection.end(`${log}\n`);
    }),
  );
  return progress.catchUp(socket, AbortSignal.timeout(log.includes('unread') ? 200 : 60_000)).then(
    () => true,
    () => false,
  );
}

test('an empty log, or one that was read to its end, needs no wait', async (context) => {
  const progress = new LogProgress();
  progress.add(['a', 'b'], true);
  progress.add([], true);
  progress.add(['of a replaced process'], false);
  assert.ok(await catchesUp(context, progress, ''));
  assert.ok(await catchesUp(context, progress, 'a\nb\n'));
});

test('the newest line is waited for, also if later ones arrive with it', async (context) => {
  const progress = new LogProgress();
  progress.add(['a'], true);
  assert.equal(await catchesUp(context, progress, 'a\nunread\n'), false);
  assert.ok(await catchesUp(context, progress, 'a\nb\n', () => progress.add(['b', 'c'], true)));
});
