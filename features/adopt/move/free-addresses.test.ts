import assert from 'node:assert/strict';
import test from 'node:test';
import { network } from '../container.test-support.ts';
import { gapsBelow } from './free-addresses.ts';

const gaps = (pool: object, address: string, ...taken: string[]): number | undefined =>
  gapsBelow(
    network('net', { IPAM: { Driver: 'default', Config: [{ Subnet: '10.1.0.0/24', ...pool }] } }),
    address,
    taken,
  )?.count;

test('the gaps below an address leave out the gateway, reserved addresses and those outside of the range', () => {
  assert.equal(gaps({}, '10.1.0.2'), 0);
  assert.equal(gaps({}, '10.1.0.5', '10.1.0.3'), 2);
  assert.equal(gaps({ Gateway: '10.1.0.254', AuxiliaryAddresses: { nas: '10.1.0.2' } }, '10.1.0.3'), 1);
  assert.equal(gaps({ Gateway: '10.1.0.1', IPRange: '10.1.0.128/25' }, '10.1.0.129'), 1);
  assert.equal(gaps({ Subnet: 'fd00:1::/64', Gateway: 'fd00:1::1/64' }, 'fd00:1::a'), 8);
  assert.deepEqual(
    [gaps({}, '10.1.0.66'), gaps({}, '10.1.0.67'), gaps({}, '10.1.0.2', '10.1.0.2')],
    [64, undefined, undefined],
  );
});
