import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { createAuthority, createRequest } from '../certificates/authority.ts';
import { isRecorded } from '../certificates/revocations.ts';
import { evict, isEvicted } from '../nodes/eviction.ts';
import { admit, createToken, keepAuthority } from './admission.ts';
import { decodeToken } from './token.ts';

test('a host that joins again is no longer evicted, and its new certificate is recorded for a revocation', async () => {
  const store = memoryStore();
  await keepAuthority(store, await createAuthority('shop'));
  await store.put('hosts/host2/links', {});
  await evict(store, 'host2');
  const membership = { cluster: 'shop', node: 'host1', address: '192.0.2.1', urls: [] };
  const { secret } = decodeToken(await createToken(store, membership, []));
  const wanted = {
    secret,
    name: 'host2',
    address: '192.0.2.2',
    request: (await createRequest('host2')).request,
  };
  const { certificate } = await admit(store, wanted, { urls: [], names: [] });
  assert.equal(await isEvicted(store, 'host2'), false);
  assert.equal(await isRecorded(store, new X509Certificate(certificate)), true);
});
