import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMac } from './mac.ts';

test('a container can have any unicast MAC address except zero', () => {
  assert.equal(parseMac('02:AB:00:00:00:0F'), '02:ab:00:00:00:0f');
  for (const text of ['01:00:5e:00:00:01', 'ff:ff:ff:ff:ff:ff', '00:00:00:00:00:00'])
    assert.throws(() => parseMac(text), { code: 'MAC_INVALID' });
  for (const text of ['', '02:11:22:33:44', '02-11-22-33-44-55'])
    assert.throws(() => parseMac(text), { code: 'BAD_REQUEST' });
});
