import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { NO_LOGINS, readLoginFile } from './login-file.ts';

const HASH = { N: 2, r: 1, p: 1, salt: '00', key: 'a'.repeat(64) };
const LOGIN = { id: '1', role: 'admin', client: '192.0.2.1', created: '', expires: '' };

function stateWith(hash: object, login: object): object {
  const logins = [LOGIN, { ...LOGIN, ...login }].map((each) => ({ tokenHash: 'a', login: each }));
  return { passwords: { admin: HASH, viewer: { ...HASH, ...hash } }, logins };
}

test('one wrong field makes the whole file of logins damaged, and a missing file is not', async () => {
  const folder = temporaryFolder();
  const file = join(folder, 'logins.json');
  const read = (state: object): Promise<unknown> => {
    writeFileSync(file, JSON.stringify(state));
    return readLoginFile(file);
  };
  writeFileSync(`${file}.1-1.tmp`, 'left by a killed agent');
  assert.deepEqual([await readLoginFile(file), readdirSync(folder)], [NO_LOGINS, []]);
  assert.deepEqual(await read(stateWith({}, {})), stateWith({}, {}));
  for (const hash of [{ N: '2' }, { salt: 0 }, { key: '' }])
    assert.equal(await read(stateWith(hash, {})), undefined);
  for (const login of [{ role: 'root' }, { expires: 1 }])
    assert.equal(await read(stateWith({}, login)), undefined);
});
