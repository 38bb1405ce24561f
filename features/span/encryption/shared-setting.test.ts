import assert from 'node:assert/strict';
import test from 'node:test';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import { SharedSetting } from './shared-setting.ts';

const KEY = 'encryption/setting';
const ON = { phase: 'on', step: 2, generations: [1] };

test('a phase ends when the records of all hosts have completed it', async () => {
  const shared = memoryStore();
  const setting = new SharedSetting({ shared, local: memoryStore() });
  await setting.change('on');
  await shared.put('hosts/one/links', { encryption: { completed: 1 } });
  await shared.put('hosts/former-version/links', {});
  await setting.advance();
  assert.deepEqual((await shared.get(KEY))?.value, { ...ON, phase: 'starting', step: 1 });
  await shared.delete('hosts/former-version/links');
  await setting.advance();
  assert.deepEqual((await shared.get(KEY))?.value, ON);
});

test('encryption stays on if the shared store loses the setting, which is written again', async () => {
  const [shared, local] = [memoryStore(), memoryStore()];
  await local.put(`cluster/${KEY}`, ON);
  const setting = new SharedSetting({ shared, local });
  await setting.restore();
  await setting.change('on');
  assert.deepEqual(setting.current, ON);
  await setting.repair();
  assert.deepEqual((await shared.get(KEY))?.value, ON);
});
