import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { writeSubnetOptions } from './subnet-options.ts';

const NO_DEVICES = { link: () => undefined, addresses: () => [] };

test('on a network of the cluster, a host ignores a masquerade address that it does not have', () => {
  const { subnet } = fakeMaps().maps;
  const outside = { source: '192.0.2.9' };
  const subnets = [
    { cidr: '10.88.0.0/24', outside },
    { cidr: '10.88.1.0/24', outside, isSpanned: true as const },
    { cidr: '10.88.2.0/24' },
  ];
  writeSubnetOptions(subnet, subnets, NO_DEVICES);
  assert.deepEqual(
    [...subnet.entries()].map(([{ address }, { source }]) => `${address} ${source}`),
    ['10.88.0.0 192.0.2.9', '10.88.1.0 ::'],
  );
});
