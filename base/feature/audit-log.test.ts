import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { folderWith } from '../core/folder.test-support.ts';
import { silentLog } from '../core/index.ts';
import { AuditLog } from './audit-log.ts';
import { identifyCaller } from './audit-log.ts';

test('the audit log continues after a torn line, and keeps five files', () => {
  const folder = folderWith({ 'audit.log': '{"ti' });
  const log = new AuditLog({ folder, node: 'one', log: silentLog, fileBytes: 50 });
  log.write({ origin: 'cluster' }, { event: 'first' });
  assert.equal(JSON.parse(readFileSync(join(folder, 'audit.log'), 'utf8').split('\n')[1]!).event, 'first');
  for (let revision = 0; revision < 9; revision++) log.write({ origin: 'cluster' }, { event: 'x', revision });
  const revisions = readdirSync(folder)
    .toSorted()
    .map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')).revision);
  assert.deepEqual(revisions, [8, 7, 6, 5, 4]);
});

test('an audit log that cannot be written is a warning', () => {
  const log = new AuditLog({ folder: join(folderWith({}), 'gone'), node: 'one', log: silentLog });
  log.write({ origin: 'agent' }, { event: 'x' });
  assert.equal(log.status().state, 'warning');
});

test('the caller has the user behind sudo, and nothing else of the environment', () => {
  const root = folderWith({
    'etc/passwd': 'root:x:0:0::/root:/bin/sh\nops:x:1000:1000::/home/ops:/bin/sh\n',
    'proc/7/comm': 'curl\n',
    'proc/7/loginuid': '1000',
    'proc/7/environ': 'TOKEN=x\0SUDO_USER=ops\0',
    'proc/8/loginuid': '4294967295',
  });
  assert.deepEqual(identifyCaller({ uid: 0, pid: 7 }, root), {
    ...{ uid: 0, name: 'root', pid: 7, command: 'curl' },
    ...{ loginUid: 1000, loginName: 'ops', sudoUser: 'ops' },
  });
  assert.deepEqual(identifyCaller({ uid: 5, pid: 8 }, root), { uid: 5, pid: 8 });
});
