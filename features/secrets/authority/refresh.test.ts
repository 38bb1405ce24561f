/** The authority is refreshed every ten seconds, so a refresh must cost little while nothing changes. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { silentLog } from '../../../base/core/index.ts';
import { Authority } from './authority.ts';

test("a refresh reads no file while nothing changes, but reads the host's roots again after a failure", async (t) => {
  const folder = temporaryFolder();
  const roots = join(folder, 'roots');
  fs.writeFileSync(roots, rootCertificates[0]!);
  const options = { stateDir: folder, runDir: folder, hostRoots: [roots], upstreamCa: undefined };
  const authority = await Authority.open({ ...options, log: silentLog });
  authority.trustFolderWith([rootCertificates[1]!]);
  const read = t.mock.method(fs, 'readFileSync');
  syncBuiltinESMExports();
  t.after(() => {
    read.mock.restore();
    syncBuiltinESMExports();
  });
  await authority.refresh();
  assert.equal(read.mock.callCount(), 0);
  fs.appendFileSync(roots, '\n');
  read.mock.mockImplementationOnce(() => assert.fail('too many open files'));
  await authority.refresh();
  assert.match(authority.status().message, /too many open files/);
  await authority.refresh();
  assert.equal(authority.status().state, 'ok');
});
