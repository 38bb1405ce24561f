import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { FormerNames } from './former-names.ts';

test('the name of a cut container outlasts a restart and a rename, but not the undo', async () => {
  const cut = ['web'];
  const options = { store: memoryStore(), log: silentLog, cutNames: () => cut };
  await (await FormerNames.open(options)).update([{ id: '1', name: 'web' }]);
  const names = await FormerNames.open(options);
  await names.update([{ id: '1', name: 'evidence' }]);
  assert.equal(names.of('1'), 'web');
  cut.pop();
  await names.update();
  assert.equal((await FormerNames.open(options)).of('1'), undefined);
});
