import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { LookedUp } from './looked-up.ts';
import { LookupFile } from './lookup-file.ts';

test('the next agent knows the recent lookups, and which of them were for mail servers', async (context) => {
  const path = join(temporaryFolder(), 'lookups.json');
  const [before, after, warn] = [new LookedUp(), new LookedUp(), context.mock.fn()];
  const file = new LookupFile(path, before);
  await file.load({ warn });
  await file.save(0);
  assert.ok(!existsSync(path));
  before.add({ client: 'mail', text: 'old.example', lastSeen: 5_000 });
  for (const more of [{}, { isMail: true }, { lastSeen: 30_000 }] as const)
    before.add({ client: 'mail', text: 'bob.example', lastSeen: 20_000, ...more });
  await file.save(10_000);
  await new LookupFile(path, after).load({ warn });
  assert.deepEqual(after.since(0), [{ client: 'mail', text: 'bob.example', lastSeen: 30_000, isMail: true }]);
  assert.equal(warn.mock.callCount(), 0);
  writeFileSync(path, '{"version":1,');
  await new LookupFile(path, new LookedUp()).load({ warn });
  assert.equal(warn.mock.callCount(), 1);
});
