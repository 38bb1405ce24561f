import assert from 'node:assert/strict';
import test from 'node:test';
import { PrefixTable } from './prefix-table.ts';

const tableOf = (...cidrs: string[]) => new PrefixTable(cidrs.map((cidr) => [cidr, cidr] as const));

test('finds the narrowest CIDR around an address, in whatever order the CIDRs are given', () => {
  const cidrs = ['10.0.0.0/8', '10.1.2.3', '10.1.0.0/16', '10.3.0.0/16'];
  const addresses = [
    '10.1.2.3',
    '10.1.2.4',
    '10.1.255.255',
    '10.2.0.0',
    '10.3.0.0',
    '9.255.255.255',
    '11.0.0.0',
  ];
  for (const table of [tableOf(...cidrs), tableOf(...cidrs.toReversed())])
    assert.deepEqual(
      addresses.map((address) => table.find(address)),
      ['10.1.2.3', '10.1.0.0/16', '10.1.0.0/16', '10.0.0.0/8', '10.3.0.0/16', undefined, undefined],
    );
});

test('an address is only inside the CIDRs of its own family', () => {
  assert.deepEqual(
    [tableOf('0.0.0.0/0').find('::1'), tableOf('::/0').find('0.0.0.1')],
    [undefined, undefined],
  );
  const table = tableOf('0.0.0.0/0', '::/0', 'fd00::/8', 'fd00::5/128');
  assert.deepEqual(
    ['192.0.2.1', '2001:db8::1', 'fd00::4', 'fd00::5'].map((address) => table.find(address)),
    ['0.0.0.0/0', '::/0', 'fd00::/8', 'fd00::5/128'],
  );
});

test('a value of 0 hides that of a wider CIDR', () => {
  assert.equal(new PrefixTable(Object.entries({ '10.0.0.0/8': 1, '10.1.0.0/16': 0 })).find('10.1.0.1'), 0);
});

test('refuses an invalid CIDR', () => {
  assert.throws(() => tableOf('10.0.0.1/8'), { code: 'BAD_CIDR' });
});
