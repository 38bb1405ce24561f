import assert from 'node:assert/strict';
import test from 'node:test';
import { cidrContains, parseCidr } from '../../base/core/index.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { nestedRanges } from './nested-ranges.ts';

/** Uses few different bytes, so that many ranges contain each other. */
const range = fc
  .record({
    bytes: fc.array(fc.constantFrom(0, 128, 192), { minLength: 4, maxLength: 4 }),
    length: fc.nat(32),
  })
  .map(({ bytes, length }) => {
    const number = bytes.reduce<number>((sum, byte) => sum * 256 + byte, 0);
    const masked = length === 0 ? 0 : (number >>> (32 - length)) * 2 ** (32 - length);
    const address = [24, 16, 8, 0].map((shift) => Math.floor(masked / 2 ** shift) % 256);
    return parseCidr(`${address.join('.')}/${length}`);
  });
const range6 = fc
  .constantFrom('::/0', 'fd00::/8', 'fd00:1::/32', 'fd00:1::1/128', '2001:db8::/32')
  .map(parseCidr);

test('returns exactly the ranges inside each range', async () => {
  const ranges = fc.uniqueArray(fc.oneof(range, range6), { maxLength: 12, selector: (cidr) => cidr.text });
  await fc.assert(
    fc.property(ranges, (cidrs) => {
      const nested = nestedRanges(cidrs);
      for (const outer of cidrs) {
        const expected = cidrs.filter((inner) => cidrContains(outer, inner)).map((inner) => inner.text);
        assert.deepEqual(nested.get(outer.text)?.toSorted(), expected.toSorted());
      }
    }),
  );
});

test('returns an empty map for an empty list', () => {
  assert.equal(nestedRanges([]).size, 0);
});
