import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { createAuthority, createHostPair, createRequest } from '../certificates/authority.ts';
import { evict } from '../nodes/eviction.ts';
import { admit, createToken, keepAuthority, revokeTokens } from './admission.ts';
import { ManagedCluster } from './managed-cluster.ts';
import { decodeToken } from './token.ts';

const DAY_MS = 86_400_000;
const folder = temporaryFolder();

const store = await temporaryStore();
const authority = await createAuthority('shop');
await keepAuthority(store, authority);
const membership = { cluster: 'shop', node: 'host1', address: '192.0.2.1', urls: ['https://192.0.2.1:2479'] };

test('a token admits a host for a day, unless its name is taken', async ({ mock }) => {
  const { secret, hosts, cluster } = decodeToken(
    await createToken(store, membership, ['192.0.2.1', '2001:db8::1']),
  );
  assert.deepEqual([cluster, hosts], ['shop', ['192.0.2.1:2481', '[2001:db8::1]:2481']]);
  const { request } = await createRequest('host2');
  const wanted = { secret, name: 'host2', address: '192.0.2.2', request };
  const present = { urls: membership.urls, names: ['host1'] };
  const { certificate, urls } = await admit(store, wanted, present);
  assert.equal(new X509Certificate(certificate).checkIP('192.0.2.2'), '192.0.2.2');
  assert.deepEqual(urls, membership.urls);
  await assert.rejects(admit(store, { ...wanted, name: 'host1' }, present), { code: 'JOIN_REFUSED' });
  await assert.rejects(admit(store, { ...wanted, secret: 'other' }, present), { code: 'JOIN_REFUSED' });
  mock.timers.enable({ apis: ['Date'], now: Date.now() + DAY_MS + 1000 });
  await assert.rejects(admit(store, wanted, present), {
    code: 'JOIN_REFUSED',
    message: /expired .* clock of that host/,
  });
  mock.timers.reset();
  await revokeTokens(store);
  await assert.rejects(admit(store, wanted, present), { code: 'JOIN_REFUSED' });
});

test('the name of a host that is switched off is taken until it is evicted', async () => {
  const { secret } = decodeToken(await createToken(store, membership, []));
  const { request } = await createRequest('host3');
  const wanted = { secret, name: 'host3', address: '192.0.2.3', request };
  const present = { urls: membership.urls, names: ['host1'] };
  await store.put('claims/identities 7', { id: 'id3', name: 'host3' });
  await assert.rejects(admit(store, wanted, present), /weir cluster evict host3/);
  await evict(store, 'host3');
  await admit(store, wanted, present);
});

test('a host renews its certificate before it expires', async ({ mock }) => {
  const managed = new ManagedCluster({ stateDir: join(folder, 'host1'), node: 'host1', log: silentLog });
  const pair = await createHostPair(authority, { name: 'host1', addresses: ['192.0.2.1'] });
  await managed.folder.write(membership, { authority: authority.certificate, ...pair });
  assert.equal(await managed.renew(store), false);
  const today = new Date();
  mock.timers.enable({ apis: ['Date'], now: Date.now() + 300 * DAY_MS });
  assert.equal(await managed.renew(store), true);
  const { certificate } = managed.ownPair();
  const { validFrom } = new X509Certificate(certificate);
  const isSameKey = new X509Certificate(certificate).checkPrivateKey(createPrivateKey(pair.key));
  assert.ok(isSameKey, 'certificate and key fit together if the host fails while it writes them');
  assert.ok(new Date(validFrom) < today, 'it is also valid if the clock was wrong, and is set back');
  assert.notEqual(certificate, pair.certificate);
  assert.equal(new X509Certificate(certificate).checkIP('192.0.2.1'), '192.0.2.1');
  assert.equal(await managed.renew(store), false);
  mock.timers.reset();
});
