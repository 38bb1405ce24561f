import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { becomeUser, findUser } from './user.ts';

/** Makes the process seem to run as `uid` under sudo. Returns the changes of its IDs. */
function underSudo(context: TestContext, uid: number, caller: string): string[] {
  const [before, changes] = [{ ...process.env }, [] as string[]];
  context.after(() => {
    for (const name of ['SUDO_UID', 'SUDO_GID', 'HOME']) delete process.env[name];
    Object.assign(process.env, before);
  });
  Object.assign(process.env, { SUDO_UID: caller, SUDO_GID: '77', HOME: '/own' });
  const ids = process as Required<typeof process>;
  for (const name of ['getuid', 'getgid'] as const) context.mock.method(ids, name, () => uid);
  for (const name of ['setgroups', 'setgid', 'setuid'] as const)
    context.mock.method(ids, name, (id: unknown) =>
      changes.push(Array.isArray(id) ? name : `${name} ${String(id)}`),
    );
  return changes;
}

test('under sudo, a sandbox gives up root for the user who has typed the command', (context) => {
  const changes = underSudo(context, 0, '65534');
  becomeUser();
  assert.deepEqual(changes, ['setgroups', 'setgid 77', 'setuid 65534']);
});

for (const [uid, caller] of [
  [1_000, '65534'],
  [0, '0'],
] as const)
  test(`the user ${uid} stays itself if the user ${caller} has called sudo`, (context) => {
    const changes = underSudo(context, uid, caller);
    becomeUser();
    assert.deepEqual([findUser(), changes], [{ uid, gid: uid, home: '/own' }, []]);
  });
