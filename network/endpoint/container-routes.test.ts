import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressNumber, cidrSize, parseCidr } from '../../base/core/index.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { cutOut } from './container-routes.ts';

test('splits a prefix to exclude addresses', () => {
  assert.deepEqual(cutOut('10.0.0.0/30', []), ['10.0.0.0/30']);
  assert.deepEqual(cutOut('10.0.0.0/30', ['10.0.1.1', 'fd00::1']), ['10.0.0.0/30']);
  assert.deepEqual(cutOut('10.0.0.0/30', ['10.0.0.1']), ['10.0.0.0/32', '10.0.0.2/31']);
  assert.deepEqual(cutOut('10.0.0.1/32', ['10.0.0.1']), []);
  assert.equal(cutOut('10.210.0.0/16', ['10.210.0.5']).length, 16);
});

test('the remaining prefixes contain every other address exactly once', async () => {
  const octet = fc.integer({ min: 0, max: 255 });
  await fc.assert(
    fc.property(fc.array(octet, { maxLength: 20 }), octet, (cut, candidate) => {
      const addresses = cut.map((last) => `10.0.0.${last}`);
      const left = cutOut('10.0.0.0/24', addresses).map(parseCidr);
      const number = addressNumber(`10.0.0.${candidate}`);
      const holding = left.filter((cidr) => {
        const first = addressNumber(cidr.address);
        return first <= number && number < first + cidrSize(cidr);
      });
      assert.equal(holding.length, cut.includes(candidate) ? 0 : 1);
    }),
  );
});
