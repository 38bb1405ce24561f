import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type Call, silentLog } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { pageSubsystem } from './feature.ts';
import { LOGIN_FILE } from './login-file.ts';

test('root ends one stored login or all of them, which is audited if there was any', async () => {
  const stateDir = temporaryFolder();
  const login = { role: 'admin', client: '192.0.2.1', created: '', expires: '9999-01-01' };
  const logins = ['a', 'b', 'c', 'd'].map((id) => ({
    tokenHash: id,
    login: { ...login, id, role: id === 'd' ? 'viewer' : 'admin' },
  }));
  writeFileSync(join(stateDir, LOGIN_FILE), JSON.stringify({ passwords: {}, logins }));
  const { routes } = await pageSubsystem.open({
    config: { stateDir, runDir: stateDir },
    log: silentLog,
  } as never);
  const audited: object[] = [];
  const audit = (change: object): void => void audited.push(change);
  const end = async (id: string) => routes!.endPageLogins!(sketchOf<Call<'endPageLogins'>>({ id, audit }));
  await routes!.removePagePassword!(sketchOf<Call<'removePagePassword'>>({ id: 'viewer', audit }));
  await assert.rejects(end('unknown'), { code: 'LOGIN_NOT_FOUND' });
  for (const id of ['a', 'all', 'all']) await end(id);
  assert.deepEqual(audited, [
    { event: 'page.remove-password', role: 'viewer', logins: ['d'] },
    { event: 'page.logout', logins: ['a'] },
    { event: 'page.logout', logins: ['b', 'c'] },
  ]);
});
