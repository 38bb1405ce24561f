import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { DeadlineTimer } from './timer.ts';
import { takeTurn, TIMER_FILE } from './turn.ts';

test('once there has been a timer, a second process waits for its turn, or is refused', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'weir-turn-'));
  context.after(() => rmSync(folder, { recursive: true }));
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
