import assert from 'node:assert/strict';
import { test } from 'node:test';
import { multicastNote } from './multicast.ts';

const SUBNETS = ['10.210.1.0/24', 'fd00::/64'];

test('a trace to a multicast group or a broadcast address says that it ends at the host', () => {
  for (const address of ['224.0.0.251', '239.255.255.250', '255.255.255.255', '10.210.1.255', 'ff02::fb'])
    assert.match(multicastNote(address, SUBNETS) ?? '', /no container of another host/, address);
  for (const address of [undefined, '223.255.255.255', '240.0.0.1', '10.210.2.255', 'fd00::ff'])
    assert.equal(multicastNote(address, SUBNETS), undefined, address);
});
