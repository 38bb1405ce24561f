import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { type api, type Call, Listeners, type OperationId, silentLog } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { Gate } from './gate.ts';
import { loginRequired, type Logins } from './logins.ts';
import { CHANGE_OPERATIONS } from './operations.ts';
import { CLIENT_HEADER, TOKEN_HEADER } from './server/protocol.ts';

const [CLIENT, FORBIDDEN, NO_LOGIN] = ['192.0.2.1', { code: 'PAGE_FORBIDDEN' }, { code: 'LOGIN_REQUIRED' }];

/** Returns a gate with a login for each role, whose token and ID are that role. Each route behind it returns its call. */
function openGate(bindsAddress = true) {
  const roles = ['admin', 'viewer'] as const;
  const valid = new Map<string, api.PageLogin>(
    roles.map((role) => [role, { id: role, role, client: CLIENT, created: '', expires: '' }]),
  );
  const [onChange, written] = [new Listeners(), [] as string[]];
  const logins = sketchOf<Logins>({
    onChange,
    find: (token) => valid.get(token),
    list: () => [...valid.values()],
    logIn: async (password) => ({
      login: valid.get(password) ?? (await Promise.reject(loginRequired('wrong'))),
    }),
    end: async (id = '') => {
      valid.delete(id);
      onChange.emit();
      return [];
    },
  });
  const gate = new Gate({
    logins,
    bindsAddress,
    auditLog: { write: ({ origin }, { event }) => void written.push(`${origin}: ${event}`) },
    log: Object.assign(Object.create(silentLog) as typeof silentLog, {
      warn: (text: string) => written.push(text),
    }),
  });
  const operations = [...CHANGE_OPERATIONS, 'getStatus', 'getBlockList', 'flows', 'setPagePassword'];
  const routes = gate.routes(Object.fromEntries(operations.map((each) => [each, (given: unknown) => given])));
  const call = async (
    operation: OperationId,
    token: string,
    { client = CLIENT, ...rest }: Record<string, unknown> = {},
  ) => {
    const request = { headers: { [TOKEN_HEADER]: token, [CLIENT_HEADER]: client } };
    const route = routes[operation] as (given: object) => Call;
    return route({ request, id: 'manual', query: {}, body: () => ({ on: true }), ...rest });
  };
  return { routes, call, logins, written };
}

// This test is the first, because its mock could not clear the real timer of a stream that is still closing.
test('a stream that has closed, also before its call, leaves no timer and is forgotten', async (context) => {
  context.mock.timers.enable({ apis: ['setInterval'] });
  const { call, logins } = openGate();
  const [early, late] = [new PassThrough(), new PassThrough()];
  await once(early.destroy(), 'close');
  for (const response of [early, late]) await call('flows', 'admin', { response });
  await once(late.destroy(), 'close');
  const [list, destroy] = [context.mock.method(logins, 'list'), context.mock.method(late, 'destroy')];
  context.mock.timers.tick(60_000);
  assert.equal(list.mock.callCount(), 0);
  await call('closePageSession', 'admin');
  assert.equal(destroy.mock.callCount(), 0);
});

test("the page's server gets only the listed routes that the agent has, and none without a login", async () => {
  const { routes, call } = openGate();
  assert.deepEqual(['setPagePassword' in routes, 'getPolicy' in routes], [false, false]);
  for (const operation of ['getStatus', 'getPageSession', 'closePageSession'] as const)
    await assert.rejects(call(operation, 'guess'), NO_LOGIN);
  await assert.rejects(call('getStatus', 'admin', { client: 'unknown' }), /address is not valid/);
});

test('a viewer reads and changes nothing, and the change of an admin is audited as that of the page', async () => {
  const { call, written } = openGate();
  assert.equal((await call('getStatus', 'viewer')).user, `page (login viewer from ${CLIENT})`);
  for (const operation of CHANGE_OPERATIONS) await assert.rejects(call(operation, 'viewer'), FORBIDDEN);
  (await call('changeCuts', 'admin')).audit({ event: 'bridges.turn', on: true });
  assert.deepEqual(written, ['page: bridges.turn']);
});

test('a login works from another address only with TLS', async () => {
  await assert.rejects(openGate().call('getStatus', 'admin', { client: '192.0.2.2' }), NO_LOGIN);
  assert.match(
    (await openGate(false).call('getStatus', 'admin', { client: '192.0.2.2' })).user ?? '',
    /192.0.2.2/,
  );
});

test('even an admin cannot force, use another block list, turn the bridges off, or revert more than the last change', async () => {
  const { call } = openGate();
  await assert.rejects(call('changeCuts', 'admin', { query: { force: true } }), FORBIDDEN);
  for (const operation of ['getBlockList', 'editBlockList'] as const) {
    await call(operation, 'admin');
    await assert.rejects(call(operation, 'admin', { id: 'other' }), FORBIDDEN);
  }
  const off = { id: 'other', body: () => ({ on: false }) };
  await assert.rejects(call('setBridges', 'admin', off), FORBIDDEN);
  assert.deepEqual((await call('changeCuts', 'admin', off)).query, {});
  assert.deepEqual((await call('setBridges', 'admin')).query, {});
  assert.deepEqual((await call('revertPolicy', 'admin')).query, { undo: true });
});

test('a login and a logout are audited, and a wrong password is only logged', async () => {
  const { call, written } = openGate();
  await assert.rejects(call('openPageSession', '', { body: () => ({ password: 'guess' }) }), NO_LOGIN);
  await call('openPageSession', '', { body: () => ({ password: 'admin' }) });
  await call('closePageSession', 'admin');
  await assert.rejects(call('getStatus', 'admin'), NO_LOGIN);
  assert.deepEqual(written, ['a login has failed', 'page: page.login', 'page: page.logout']);
});

test('a logout ends the streams of flows of that login, and no others', async (context) => {
  const { call } = openGate();
  const [ofAdmin, ofViewer] = [new PassThrough(), new PassThrough()];
  context.after(() => [ofAdmin, ofViewer].forEach((stream) => stream.destroy()));
  await call('flows', 'admin', { response: ofAdmin });
  await call('flows', 'viewer', { response: ofViewer });
  await call('closePageSession', 'admin');
  assert.deepEqual([ofAdmin.destroyed, ofViewer.destroyed], [true, false]);
});
