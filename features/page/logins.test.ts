import assert from 'node:assert/strict';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Attempts } from './attempts.ts';
import { Logins } from './logins.ts';

const [ADMIN, VIEWER, CLIENT] = ['the admin password', 'the viewer password', '192.0.2.1'];
const [WRONG, LIMITED] = [{ code: 'LOGIN_REQUIRED' }, { code: 'LOGIN_LIMITED' }];

async function openLogins() {
  const folder = temporaryFolder();
  const time = { now: 0 };
  const file = join(folder, 'logins.json');
  const reopen = async (): Promise<Logins> => {
    const opened = new Logins({ file, clock: { now: () => time.now }, cost: { N: 2, r: 1, p: 1 } });
    await opened.load();
    return opened;
  };
  const logins = await reopen();
  await logins.setPassword('admin', ADMIN);
  await logins.setPassword('viewer', VIEWER);
  return { logins, folder, file, time, reopen };
}

test('a login outlasts a restart, is stored only as a hash, and expires after 30 days', async () => {
  const { logins, file, time, reopen } = await openLogins();
  const { token, login } = await logins.logIn(VIEWER, CLIENT);
  const stored = readFileSync(file, 'utf8');
  assert.deepEqual(
    [token, ADMIN, VIEWER].filter((secret) => stored.includes(secret)),
    [],
  );
  assert.equal(statSync(file).mode & 0o777, 0o600);
  const restarted = await reopen();
  assert.deepEqual(
    [restarted.find(token), login.role, restarted.find('other')],
    [login, 'viewer', undefined],
  );
  time.now = 30 * 86_400_000;
  assert.deepEqual([restarted.find(token), restarted.list()], [undefined, []]);
});

test('a new password ends the logins of its role, also one that is being checked', async () => {
  const { logins } = await openLogins();
  const [admin, viewer] = [await logins.logIn(ADMIN, CLIENT), await logins.logIn(VIEWER, CLIENT)];
  const changing = logins.setPassword('admin', 'another password');
  await assert.rejects(logins.logIn(ADMIN, CLIENT), WRONG);
  assert.deepEqual([await changing, logins.list()], [[admin.login], [viewer.login]]);
});

test('a password is refused if it is short, has several lines, or is that of the other role', async () => {
  const { logins } = await openLogins();
  for (const password of ['', 'eleven char', 'the first line\nthe second', ADMIN])
    await assert.rejects(logins.setPassword('viewer', password), { code: 'PASSWORD_REFUSED' });
  await logins.logIn(VIEWER, CLIENT);
});

test('many logins of a viewer end only the oldest of that role', async () => {
  const { logins } = await openLogins();
  const [admin, oldest] = [await logins.logIn(ADMIN, CLIENT), await logins.logIn(VIEWER, CLIENT)];
  for (let count = 0; count < 50; count++) await logins.logIn(VIEWER, CLIENT);
  assert.deepEqual([logins.find(admin.token), logins.find(oldest.token)], [admin.login, undefined]);
});

test('concurrent wrong passwords count at once, and a right one does not reset the count', async () => {
  const { logins } = await openLogins();
  await assert.rejects(logins.logIn('wrong', CLIENT), WRONG);
  await logins.logIn(VIEWER, CLIENT);
  const codes = await Promise.all(
    Array.from({ length: 12 }, () =>
      logins.logIn('wrong', CLIENT).catch(({ code }: { code: string }) => code),
    ),
  );
  assert.equal(codes.filter((code) => code === WRONG.code).length, 9);
  await assert.rejects(logins.logIn(ADMIN, CLIENT), LIMITED);
  await logins.logIn(ADMIN, '192.0.2.2');
  await logins.setPassword('admin', ADMIN);
  await logins.logIn(ADMIN, CLIENT);
});

test('wrong passwords from many addresses stop all clients except those that have a login', () => {
  let now = 0;
  const attempts = new Attempts({ now: () => now });
  for (let host = 1; host <= 10; host++) attempts.begin(`2001:db8::${host}`, []);
  assert.throws(() => attempts.begin('2001:db8::ff', []), { message: /try again in 10 min$/ });
  for (let host = 1; host <= 90; host++) attempts.begin(`198.51.100.${host}`, []);
  assert.throws(() => attempts.begin(CLIENT, ['192.0.2.2']), LIMITED);
  attempts.begin(CLIENT, [CLIENT]);
  now = 600_000;
  attempts.begin('2001:db8::ff', []);
});

test('a damaged file of logins admits nobody, until a password is set', async () => {
  const { file, reopen } = await openLogins();
  for (const text of [
    '{"pass',
    'null',
    '{"passwords":{"admin":{}},"logins":[]}',
    '{"passwords":{},"logins":[{}]}',
  ]) {
    writeFileSync(file, text);
    const logins = await reopen();
    assert.deepEqual([logins.isDamaged, logins.hasPassword], [true, false]);
    await logins.setPassword('admin', ADMIN);
    assert.deepEqual([logins.isDamaged, logins.hasPassword], [false, true]);
  }
});

test('a password that cannot be stored changes nothing', async () => {
  const { logins, folder } = await openLogins();
  const { login } = await logins.logIn(ADMIN, CLIENT);
  rmSync(folder, { recursive: true });
  await assert.rejects(logins.setPassword('admin', undefined), { code: 'LOGINS_UNWRITABLE' });
  assert.deepEqual(logins.list(), [login]);
});

test('the listeners hear of a logout, so that its streams end at once', async () => {
  const { logins } = await openLogins();
  const { login } = await logins.logIn(ADMIN, CLIENT);
  const seen: unknown[] = [];
  logins.onChange.add(() => void seen.push(logins.list()));
  await logins.end(login.id);
  assert.deepEqual(seen, [[]]);
});
