import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemClock } from '../../../base/core/index.ts';
import { SiteCertificates } from './authority.ts';
import { der, TAG } from './der.ts';
import { createRoot } from './root.ts';
import { ServerIssuer } from './server-issuer.ts';

test('of more than 8,192 names, the one that has not been used for longest loses its certificate', async (t) => {
  let count = 0;
  const { createPair } = Object.getOwnPropertyDescriptors(ServerIssuer.prototype);
  // A mock would record each of these calls with its stack.
  ServerIssuer.prototype.createPair = () => ({ certificate: `${count++}`, key: '' });
  t.after(() => Object.defineProperty(ServerIssuer.prototype, 'createPair', createPair));
  const sites = new SiteCertificates(await createRoot(), systemClock);
  const [used, unused] = [sites.get('used'), sites.get('unused')];
  for (let at = 0; at < 8_190; at++) sites.get(`name${at}`);
  for (const name of ['used', 'one-more']) sites.get(name);
  assert.deepEqual([sites.get('used') === used, sites.get('unused') === unused], [true, false]);
});

test('a length below 128 takes one byte, as DER requires', () => {
  const heads = [127, 128].map((size) => der(TAG.octets, Buffer.alloc(size)).toString('hex', 0, 3));
  assert.deepEqual(heads, ['047f00', '048180']);
});
