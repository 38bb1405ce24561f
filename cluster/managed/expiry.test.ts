import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { createAuthority, createHostPair } from '../certificates/authority.ts';
import { recordCertificate, revokeCertificates } from '../certificates/revocations.ts';
import { hasExpired, validityProblem } from '../certificates/validity.ts';
import { extend, keepAuthority } from './admission.ts';
import { keepAuthorityKey, renewExpired } from './expiry.ts';
import { ManagedCluster } from './managed-cluster.ts';

const YEAR_MS = 366 * 86_400_000;
const folder = temporaryFolder();
const store = await temporaryStore();
const authority = await createAuthority('shop');
await keepAuthority(store, authority);
const SUBJECT = { name: 'host1', addresses: ['192.0.2.1'] };

/** Returns a host that knows no other one. */
async function hostOf(name: string, isMember: boolean): Promise<ManagedCluster> {
  const managed = new ManagedCluster({ stateDir: join(folder, name), node: name, log: silentLog });
  const etcd = isMember && { etcd: { peers: '', state: 'new' as const } };
  const membership = { cluster: 'shop', node: name, address: '192.0.2.1', urls: [], ...etcd };
  await managed.folder.write(membership, {
    authority: authority.certificate,
    ...(await createHostPair(authority, SUBJECT)),
  });
  await keepAuthorityKey(managed, store);
  return managed;
}

test('a member of etcd extends its expired certificate itself, with the same serial number and addresses', async (context) => {
  const host = await hostOf('member', true);
  const [before, key] = [new X509Certificate(host.ownPair().certificate), join(host.folder.path, 'ca.key')];
  assert.equal(await renewExpired(host, []), false);
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() + YEAR_MS });
  assert.equal(await renewExpired(host, []), true);
  const { certificate } = host.ownPair();
  const { serialNumber, subjectAltName, publicKey } = new X509Certificate(certificate);
  assert.deepEqual([serialNumber, subjectAltName], [before.serialNumber, before.subjectAltName]);
  assert.ok(publicKey.equals(before.publicKey) && !hasExpired(certificate));
  assert.equal(statSync(key).mode & 0o077, 0);
  await host.retire();
  assert.equal(existsSync(key), false);
});

test('a host without a member of etcd has no key of the authority, and needs another host', async (context) => {
  const host = await hostOf('other', false);
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() + YEAR_MS });
  await assert.rejects(renewExpired(host, []), { code: 'CLUSTER_UNREACHABLE' });
});

test('only a recorded certificate of this cluster is extended, and none after its revocation', async (context) => {
  const { certificate } = await createHostPair(authority, SUBJECT);
  const foreign = (await createHostPair(await createAuthority('shop'), SUBJECT)).certificate;
  context.mock.timers.enable({ apis: ['Date'], now: Date.now() + YEAR_MS });
  await assert.rejects(extend(store, certificate), { code: 'JOIN_REFUSED' });
  for (const each of [certificate, foreign]) await recordCertificate(store, 'host1', each);
  assert.equal(hasExpired(await extend(store, certificate)), false);
  await assert.rejects(extend(store, foreign), { code: 'JOIN_REFUSED' });
  await assert.rejects(extend(store, 'no certificate'));
  await revokeCertificates(store, 'host1');
  await assert.rejects(extend(store, certificate), { code: 'JOIN_REFUSED' });
});

test('a certificate that is not valid now is explained with the clock and a remedy', async (context) => {
  const { certificate, key } = await createHostPair(authority, SUBJECT);
  const files = {
    authority: Buffer.from(authority.certificate),
    certificate: Buffer.from(certificate),
    key: Buffer.from(key),
  };
  const now = Date.now();
  context.mock.timers.enable({ apis: ['Date'], now });
  const problemIn = (years: number, isManaged = true): string => {
    context.mock.timers.setTime(now + years * YEAR_MS);
    return validityProblem(files, isManaged) ?? 'none';
  };
  assert.equal(problemIn(0), 'none');
  assert.match(problemIn(-1), /not valid before .*: correct the clock$/);
  assert.match(problemIn(1), /of this host has expired .* clock.* 2481/);
  assert.match(problemIn(1, false), /replace client.crt/);
  assert.match(problemIn(11), /CA has expired .*weir cluster recover/);
});
