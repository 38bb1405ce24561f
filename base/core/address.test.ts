import { test } from 'node:test';
import assert from 'node:assert/strict';
import * as fc from './random.test-support.ts';
import {
  addressBits,
  addressBytes,
  addressFromBytes,
  addressFromNumber,
  addressNumber,
  cidrContains,
  cidrSize,
  ipFamily,
  lastAddress,
  parseAddress,
  parseCidr,
  prefixAround,
} from './address.ts';

const ipv4 = fc.ipV4();
/** Canonical addresses that are not IPv4-mapped. */
const ipv6 = fc
  .ipV6()
  .filter((text) => !text.includes('.'))
  .map(parseAddress)
  .filter((address) => ipFamily(addressFromBytes(addressBytes(address))) === 6);
const address = fc.oneof(ipv4, ipv6);

test('converts IPv4 and IPv6 addresses to numbers and bytes and back', async () => {
  await fc.assert(
    fc.property(address, (text) => {
      assert.equal(addressFromNumber(addressNumber(text)), text);
      assert.equal(addressFromBytes(addressBytes(text)), text);
    }),
  );
});

test('rejects ambiguous address notations', () => {
  for (const text of ['::10.0.0.1', '10.1', '010.0.0.1', 'fe80::1%eth0'])
    assert.throws(() => parseAddress(text), { code: 'BAD_ADDRESS' });
});

test('consecutive addresses have consecutive numbers, and IPv4 numbers do not overlap IPv6', () => {
  assert.equal(addressNumber('10.0.1.0') - addressNumber('10.0.0.255'), 1n);
  assert.equal(addressNumber('fd00:0:0:1::') - addressNumber('fd00::ffff:ffff:ffff:ffff'), 1n);
  assert.equal(addressFromNumber(addressNumber('0.0.0.0') - 1n), '::fffe:ffff:ffff');
});

test('a CIDR contains exactly the addresses from its first to its last', async () => {
  const near = fc.tuple(address, address, fc.nat(128), fc.integer({ min: -2, max: 2 }));
  await fc.assert(
    fc.property(near, ([text, other, wanted, offset]) => {
      const prefix = prefixAround(text, Math.min(wanted, addressBits(ipFamily(text))));
      const first = addressNumber(prefix.address);
      const after = first + cidrSize(prefix);
      const edge = addressFromNumber(BigInt.asUintN(128, (offset < 0 ? first : after) + BigInt(offset)));
      for (const candidate of [other, edge]) {
        const number = addressNumber(candidate);
        const isInside = number >= first && number < after && ipFamily(candidate) === prefix.family;
        assert.equal(cidrContains(prefix, candidate), isInside);
      }
    }),
  );
});

test('prefixAround returns the aligned CIDR that contains the address', async () => {
  const length = fc.nat(128);
  await fc.assert(
    fc.property(address, length, (text, wanted) => {
      const prefix = prefixAround(text, Math.min(wanted, addressBits(ipFamily(text))));
      assert.ok(cidrContains(prefix, text));
      const first = addressNumber(prefix.address);
      const offset = addressNumber(text) - first;
      assert.ok(offset >= 0n && offset < cidrSize(prefix));
      assert.equal(first % cidrSize(prefix), 0n);
    }),
  );
});

test('the first and last address of a prefix are in canonical form', () => {
  const bounds = (address: string, length: number): string => {
    const cidr = prefixAround(address, length);
    return `${cidr.address} ${lastAddress(cidr)}`;
  };
  assert.equal(bounds('10.1.2.3', 0), '0.0.0.0 255.255.255.255');
  assert.equal(bounds('10.1.2.3', 31), '10.1.2.2 10.1.2.3');
  assert.equal(bounds('fd00::1:2', 112), 'fd00::1:0 fd00::1:ffff');
  const twoRuns = parseAddress('0:0:1:0:0:1:1:1');
  assert.equal(bounds(twoRuns, 128), `${twoRuns} ${twoRuns}`);
});

test('an IPv6 prefix of IPv4-mapped addresses is refused', () => {
  assert.throws(() => parseCidr('::ffff:0:0/96'), { code: 'BAD_CIDR' });
});
