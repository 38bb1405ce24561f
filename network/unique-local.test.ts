import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cidrContains, parseCidr } from '../base/core/index.ts';
import * as fc from '../base/core/random.test-support.ts';
import { uniqueLocalPrefix } from './unique-local.ts';

test('returns a /48 of fd00::/8 for any name, always the same', async () => {
  const whole = parseCidr('fd00::/8');
  await fc.assert(
    fc.property(fc.string(), (name) => {
      const prefix = parseCidr(uniqueLocalPrefix(name));
      assert.equal(prefix.length, 48);
      assert.ok(cidrContains(whole, prefix));
      assert.equal(uniqueLocalPrefix(name), prefix.text);
    }),
  );
});

test('returns different prefixes for different names; that of the default name never changes', () => {
  assert.notEqual(uniqueLocalPrefix('a'), uniqueLocalPrefix('b'));
  assert.equal(uniqueLocalPrefix('default'), 'fdff:5d26:b06c::/48');
});
