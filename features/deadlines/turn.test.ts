import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { DeadlineTimer } from './timer.ts';
import { takeTurn, TIMER_FILE } from './turn.ts';

test('once there has been a timer, a second process waits for its turn, or is refused', async () => {
  const folder = temporaryFolder();
  assert.equal(await takeTurn(folder, assert.fail), undefined);
  assert.deepEqual(readdirSync(folder), []);
  const timer = new DeadlineTimer(join(folder, TIMER_FILE), ['true']);
  timer.set('rules', 4_000_000_000_000);
  // The timer's run removes the last deadline before it exits.
  timer.set('rules', Infinity);
  const first = await takeTurn(folder, assert.fail);
  await assert.rejects(takeTurn(folder, assert.fail, 0), { code: 'STORE_LOCKED' });
  using second = await takeTurn(folder, () => first![Symbol.dispose]());
  assert.ok(second);
});
