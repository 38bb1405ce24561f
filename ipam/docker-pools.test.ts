import assert from 'node:assert/strict';
import test from 'node:test';
import { cidrContains, cidrsOverlap, parseCidr } from '../base/core/index.ts';
import * as fc from '../base/core/random.test-support.ts';
import { numberRange } from './address-number.ts';
import { highestFreeSubnet } from './free-subnet.ts';

test('the highest free subnet of a range is the last one that overlaps nothing', async () => {
  const range = parseCidr('10.40.0.0/24');
  const prefix = fc
    .tuple(
      fc.integer({ min: 0, max: 255 }),
      fc.integer({ min: 24, max: 32 }),
      fc.integer({ min: 39, max: 41 }),
    )
    .map(([byte, length, second]) =>
      parseCidr(`10.${second}.0.${byte & (0xff00 >> (length - 24)) & 0xff}/${length}`),
    );
  await fc.assert(
    fc.property(fc.array(prefix, { maxLength: 12 }), (taken) => {
      const all = Array.from({ length: 16 }, (_, at) => parseCidr(`10.40.0.${at * 16}/28`));
      const expected = all.findLast((subnet) => !taken.some((other) => cidrsOverlap(other, subnet)));
      const found = highestFreeSubnet(range, 28, taken.map(numberRange));
      assert.equal(found?.text, expected?.text);
      assert.ok(found === undefined || cidrContains(range, found));
    }),
  );
});
