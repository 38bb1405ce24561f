import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { isChosen, saveChoice } from './choice.ts';

test('the saved choice holds unless the setting says on or off, and saving it again changes nothing', async () => {
  const stateDir = temporaryFolder();
  for (const isOn of [false, true, true, false]) {
    await saveChoice({ stateDir }, isOn);
    const chosen = (['manual', 'on', 'off'] as const).map((bridges) => isChosen({ stateDir, bridges }));
    assert.deepEqual(chosen, [isOn, true, false]);
  }
});
