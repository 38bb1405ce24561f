import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { isChosen, saveChoice } from './choice.ts';

test('the saved choice holds unless the setting says on or off, and saving it again changes nothing', async (context) => {
  const stateDir = mkdtempSync(join(tmpdir(), 'weir-choice-'));
  context.after(() => rmSync(stateDir, { recursive: true }));
  for (const isOn of [false, true, true, false]) {
    await saveChoice({ stateDir }, isOn);
    const chosen = (['manual', 'on', 'off'] as const).map((bridges) => isChosen({ stateDir, bridges }));
    assert.deepEqual(chosen, [isOn, true, false]);
  }
});
