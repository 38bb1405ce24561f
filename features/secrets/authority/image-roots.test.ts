import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { certificatesAmong, readImageRoots, storedIds, storeImageRoots } from './image-roots.ts';
import { buildJavaStore } from './trust.ts';

test("finds the certificates in a bundle and in Java's store, among other bytes", () => {
  const roots = rootCertificates.slice(0, 3).map((pem) => new X509Certificate(pem).toString());
  for (const file of [Buffer.from(roots.join('')), buildJavaStore(roots.join(''))])
    assert.deepEqual(
      certificatesAmong(Buffer.concat([Buffer.alloc(512), file, Buffer.of(0x30, 0x82)])),
      roots,
    );
});

test('keeps the roots of the 32 images that were used last, and other files', () => {
  const folder = join(temporaryFolder(), 'roots');
  const ids = rootCertificates.slice(0, 33).map((pem, at) => {
    const id = storeImageRoots(folder, [pem], '')!;
    utimesSync(join(folder, id), at, at);
    if (at === 0) writeFileSync(join(folder, 'other'), '');
    return id;
  });
  assert.deepEqual(storedIds(folder).toSorted(), ids.slice(1).toSorted());
  assert.equal(readImageRoots(folder, ids[1]!), rootCertificates[1]);
});
