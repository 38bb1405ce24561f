import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { compareMembershipFiles } from './membership-files.ts';
import { MembershipFolder } from './membership.ts';

test('deleted files of a member are a difference, unless the host leaves its cluster', async () => {
  const stateDir = temporaryFolder();
  const managed = { folder: new MembershipFolder(stateDir), isLeaving: false };
  const { signal } = new AbortController();
  assert.deepEqual(compareMembershipFiles(managed).differences(signal), []);
  const membership = { cluster: 'a', node: 'one', address: '192.0.2.1', urls: [] };
  await managed.folder.write(membership, { authority: 'a', certificate: 'b', key: 'c' });
  const comparison = compareMembershipFiles(managed);
  assert.deepEqual(comparison.differences(signal), []);
  rmSync(join(managed.folder.path, 'client.key'));
  assert.match(String(comparison.differences(signal)), /lacks client\.key, .*weir cluster evict one/);
  managed.isLeaving = true;
  assert.deepEqual(comparison.differences(signal), []);
});
