import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RootIssuer } from './root-issuer.ts';
import { validityProblem } from './validity.ts';

test("if both certificates have expired, a managed cluster reports the CA's, and the user's etcd the host's", async () => {
  const period = { notBefore: new Date('2020-01-01'), notAfter: new Date('2021-01-01') };
  const expired = Buffer.from((await RootIssuer.createRoot('old', period)).certificate);
  const files = { authority: expired, certificate: expired, key: Buffer.alloc(0) };
  assert.match(
    validityProblem(files, true) ?? '',
    /^the certificate of etcd's CA has expired at 2021-01-01 00:00 UTC/,
  );
  assert.match(validityProblem(files, false) ?? '', /^the certificate of this host has expired/);
});

test('missing or damaged certificates are no problem of their dates', () => {
  const damaged = Buffer.from('damaged');
  assert.equal(validityProblem(undefined, true), undefined);
  assert.equal(validityProblem({ authority: damaged, certificate: damaged, key: damaged }, true), undefined);
});
