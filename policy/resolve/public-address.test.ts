import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isPublicAddress } from './public-address.ts';

test('a private address is not public, also behind NAT64 or 6to4', () => {
  const others =
    '10.0.0.1 172.31.0.1 192.168.1.1 100.100.1.1 127.0.0.1 fd00::1 fe80::1 64:ff9b::a00:1 2002:a00:1::1 ::ffff:a00:1';
  const open = ['1.1.1.1', '172.32.0.1', '2606:4700::1', '64:ff9b::101:101'];
  assert.deepEqual([...others.split(' '), ...open].filter(isPublicAddress), open);
});
