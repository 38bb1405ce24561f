import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { createAuthority, createHostPair } from './authority.ts';
import { isRevoked, recordCertificate, revokeCertificates, watchRevoked } from './revocations.ts';

test('revokes all certificates of a host, and no others', async () => {
  const store = await temporaryStore();
  const authority = await createAuthority('shop');
  const record = async (name: string): Promise<string> => {
    const { certificate } = await createHostPair(authority, { name, addresses: [] });
    await recordCertificate(store, name, certificate);
    await recordCertificate(store, name, certificate); // has no effect
    return new X509Certificate(certificate).serialNumber;
  };
  const [old, renewed, other] = [await record('host1'), await record('host1'), await record('host10')];
  let revoked: readonly string[] = [];
  const watches = [watchRevoked(store, (serials) => (revoked = serials))];
  assert.equal(await revokeCertificates(store, 'host1'), 2);
  assert.deepEqual(revoked.toSorted(), [old, renewed].toSorted());
  assert.deepEqual(await Promise.all([old, renewed, other].map((serial) => isRevoked(store, serial))), [
    true,
    true,
    false,
  ]);
  await store.delete(`trust/revoked/${old}`);
  assert.equal(revoked.length, 2, 'a revocation lasts although its entry is lost');
  await store.put(`trust/revoked/${old}`, '');
  revoked = [];
  watches.push(watchRevoked(store, (serials) => (revoked = serials)));
  await new Promise(setImmediate);
  assert.equal(revoked.length, 2, 'a new watch returns earlier revocations');
  assert.equal(await revokeCertificates(store, 'host1'), 0);
  for (const watch of watches) watch.close();
});
