import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { Claims } from './claims.ts';
import { Slices } from './slices.ts';

const [local, shared] = [await temporaryStore(), await temporaryStore()];

test('a host reports a subnet of which other hosts have all parts, until it has one', async () => {
  const slices = new Slices(new Claims({ local, shared, id: 'c', name: 'c', log: silentLog }), shared);
  for (const key of ['10.1.0.0/26 10.1.0.0/27', '10.1.0.0/26 10.1.0.32/27', '10.2.0.0/26 10.2.0.0/27'])
    await shared.put(`claims/${key}`, { id: 'a', name: 'a' });
  for (const subnet of ['10.1.0.0/26', '10.2.0.0/26']) await slices.reserve(subnet, { hosts: 3 });
  assert.match(
    (await slices.problems()).join('\n'),
    /^this host gets no addresses of subnet 10.1.0.0\/26.*$/,
  );
  await shared.put('claims/10.2.0.0/26 10.2.0.32/27', { id: 'b', name: 'b' });
  assert.equal((await slices.problems()).length, 2, 'as soon as the last part is taken');
  await slices.release('10.2.0.0/26');
  await shared.delete('claims/10.1.0.0/26 10.1.0.0/27');
  assert.equal(await slices.extend('10.1.0.0/26'), true);
  await slices.reserve('10.1.0.0/26', { hosts: 3 });
  assert.deepEqual(await slices.problems(), []);
  await slices.reserve('10.1.0.0/26', { hosts: 3, used: 31 });
  assert.match((await slices.problems()).join(), /no further addresses of subnet 10.1.0.0\/26/);
});
