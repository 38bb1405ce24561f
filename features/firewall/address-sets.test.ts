import assert from 'node:assert/strict';
import { createHash, type Hash } from 'node:crypto';
import { test } from 'node:test';
import { entriesOf } from '../block/host.test-support.ts';
import { kernelSet, prepareDigest, setMembership } from './address-sets.ts';

const OFFICE = entriesOf('10.0.0.0/8', '10.0.0.5', '11.0.0.0/8', '13.0.0.1', '255.0.0.0/8', '2001:db8::/32');

test('an address is in a set if an entry contains it', () => {
  const inSet = setMembership((name) => (name === 'office' ? OFFICE : undefined));
  const addresses = ['10.9.9.9', '13.0.0.1', '2001:db8::1', '13.0.0.2', '2001:db9::1', 'host'];
  assert.deepEqual(
    addresses.filter((address) => inSet('office', address)),
    addresses.slice(0, 3),
  );
  assert.equal(inSet('home', '10.9.9.9'), false);
});

test('the kernel gets the joined entries of one family, and no bound after the last address', () => {
  const boundsOf = (family: 4 | 6, entries = OFFICE): string[] =>
    Array.from(
      kernelSet('office', entries, family).bounds?.() ?? [],
      ({ key, isEnd }) =>
        `${isEnd ? 'to' : 'from'} ${Buffer.from(key)
          .toString('hex')
          .replace(/(00)+$/, '')}`,
    );
  assert.deepEqual(boundsOf(4), ['from 0a', 'to 0c', 'from 0d000001', 'to 0d000002', 'from ff']);
  assert.deepEqual(boundsOf(6), ['from 20010db8', 'to 20010db9']);
  assert.deepEqual(boundsOf(6, entriesOf('10.0.0.1')), []);
  const around = entriesOf('::1', '0.0.0.0/0', '::1:0:0:0/80');
  assert.deepEqual([boundsOf(4, around).length, boundsOf(6, around).length], [1, 4]);
  const touching = entriesOf('2001:db8::/33', '2001:db8::1', '2001:db8:8000::/33', '2002::/127', 'ff00::/8');
  assert.deepEqual(boundsOf(6, touching), [
    'from 20010db8',
    'to 20010db9',
    'from 2002',
    `to 2002${'0'.repeat(27)}2`,
    'from ff',
  ]);
});

test('the name of a set in the kernel follows from its addresses', () => {
  const [one, same, other] = ['10.0.0.1', '10.0.0.1', '10.0.0.2'].map(
    (each) => kernelSet('a', entriesOf(each), 4).name,
  );
  assert.deepEqual([one === same, one === other], [true, false]);
});

test('a set without IPv4 addresses has no bounds of that family', () => {
  assert.deepEqual([...(kernelSet('a', entriesOf('2001:db8::1'), 4).bounds?.() ?? [])], []);
});

test('a version of a set is hashed once, in advance or at its first use, and has the same name either way', async (context) => {
  const [prepared, unprepared] = [entriesOf('10.0.0.1'), entriesOf('10.0.0.1')];
  const digest = context.mock.method(Object.getPrototypeOf(createHash('sha256')) as Hash, 'digest');
  for (const _ of [1, 2]) await prepareDigest(prepared);
  assert.equal(digest.mock.callCount(), 1);
  const names = [prepared, unprepared, unprepared].map((entries) => kernelSet('a', entries, 4).name);
  assert.deepEqual([new Set(names).size, digest.mock.callCount()], [1, 2]);
});
