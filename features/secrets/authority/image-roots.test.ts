import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { certificatesAmong } from './image-roots.ts';
import { buildJavaStore } from './trust.ts';

test("finds the certificates in a bundle and in Java's store, among other bytes", () => {
  const roots = rootCertificates.slice(0, 3).map((pem) => new X509Certificate(pem).toString());
  for (const file of [Buffer.from(roots.join('')), buildJavaStore(roots.join(''))])
    assert.deepEqual(
      certificatesAmong(Buffer.concat([Buffer.alloc(512), file, Buffer.of(0x30, 0x82)])),
      roots,
    );
});
