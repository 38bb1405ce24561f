import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { admit, createToken, keepAuthority, requireToken, revokeTokens } from './admission.ts';
import { createLastingToken, listLastingTokens, revokeLastingToken } from './lasting-tokens.ts';
import { decodeToken } from './token.ts';

const membership = { cluster: 'shop', node: 'host1', address: '192.0.2.1', urls: [] };
const WEB = { name: 'web', temporarySeconds: 600 };

async function cluster() {
  const store = memoryStore();
  await keepAuthority(store, { certificate: 'c', key: 'k' });
  const create = (wanted: Parameters<typeof createLastingToken>[3] = WEB): Promise<string> =>
    createLastingToken(store, membership, ['192.0.2.1'], wanted);
  return { store, create, use: (text: string) => requireToken(store, decodeToken(text).secret) };
}

test('a lasting token outlasts years and evictions, but neither its revocation nor a rotation', async ({
  mock,
}) => {
  const { store, create, use } = await cluster();
  const [ordinary, lasting] = [await createToken(store, membership, []), await create()];
  assert.deepEqual(
    [decodeToken(ordinary).lasting, decodeToken(lasting).lasting],
    [undefined, { temporarySeconds: 600 }],
  );
  await revokeTokens(store, { keepsLasting: true });
  await assert.rejects(use(ordinary), { code: 'JOIN_REFUSED' });
  mock.method(Date, 'now', () => 4e12);
  await use(lasting);
  await revokeLastingToken(store, 'web');
  await assert.rejects(use(lasting), { code: 'JOIN_REFUSED' });
  await assert.rejects(revokeLastingToken(store, 'web'), { code: 'TOKEN_NOT_FOUND' });
  const next = await create();
  await revokeTokens(store);
  await assert.rejects(use(next), { code: 'JOIN_REFUSED' });
});

test('a name gives one token, also when it is created twice at once, and the list has no secret', async () => {
  const { store, create } = await cluster();
  assert.equal(new Set([...(await Promise.all([create(), create()])), await create()]).size, 1);
  assert.deepEqual((await listLastingTokens(store)).map(Object.keys), [
    ['name', 'temporarySeconds', 'createdAt'],
  ]);
  await assert.rejects(create({ ...WEB, temporarySeconds: 60 }), { code: 'TOKEN_EXISTS' });
});

test('a token for temporary hosts admits no permanent one, and a host returns only after an eviction for silence', async () => {
  const { store, create } = await cluster();
  const wanted = {
    secret: decodeToken(await create()).secret,
    name: 'web1',
    address: '192.0.2.2',
    request: '',
  };
  const attempt = (more: object): Promise<unknown> =>
    admit(store, { ...wanted, ...more }, { urls: [], names: ['web1'] });
  await assert.rejects(attempt({}), /for temporary hosts/);
  await assert.rejects(attempt({ isTemporary: true, isReturn: true }), /evicted on purpose/);
  await store.put('silent/web1', true);
  await assert.rejects(
    attempt({ isTemporary: true, isReturn: true }),
    /has a host web1 already/,
    'the next check',
  );
});

test('each name has a token of its own, which is listed and revoked without the others', async ({ mock }) => {
  const { store, create, use } = await cluster();
  await createToken(store, membership, []);
  const [web, db] = [await create(), await create({ name: 'db' })];
  assert.deepEqual(decodeToken(db).lasting, {});
  await revokeLastingToken(store, 'web');
  await assert.rejects(use(web), { code: 'JOIN_REFUSED' });
  await use(db);
  assert.deepEqual(
    (await listLastingTokens(store)).map(({ name }) => name),
    ['db'],
  );
  const put = mock.method(store, 'put');
  assert.deepEqual([await create({ name: 'db' }), put.mock.callCount()], [db, 0]);
});
