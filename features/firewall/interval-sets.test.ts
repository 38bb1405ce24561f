import assert from 'node:assert/strict';
import test from 'node:test';
import type { NftSet } from '../../base/kernel/index.ts';
import { portSet, sourceSet } from './interval-sets.ts';

function bounds(set: NftSet | undefined): string {
  return [...(set?.elements ?? [])].map(([value, end]) => (end ? `${value})` : `[${value}`)).join(' ');
}

const ranges = (...cidrs: string[]): { cidr: string; except: string[] }[] =>
  cidrs.map((cidr) => ({ cidr, except: [] }));

test('ranges that overlap or touch become one interval, because the kernel refuses others', () => {
  const set = sourceSet(4, ranges('10.0.1.0/24', '10.0.0.0/24', '10.0.0.7/32', 'fd00::/8'));
  assert.equal(bounds(set), '0.0.0.0) [10.0.0.0 10.0.2.0)');
});

test('an exception is a gap, unless another range has its addresses', () => {
  const wide = { cidr: '0.0.0.0/0', except: ['10.0.0.0/8', '10.1.0.0/16'] };
  assert.equal(
    bounds(sourceSet(4, [wide, ...ranges('10.2.0.0/16')])),
    '[0.0.0.0 10.0.0.0) [10.2.0.0 10.3.0.0) [11.0.0.0',
  );
});

test('ranges without an address of a family have no set', () => {
  assert.equal(sourceSet(6, ranges('10.0.0.0/8')), undefined);
  assert.equal(sourceSet(4, [{ cidr: '10.0.0.0/8', except: ['10.0.0.0/8'] }]), undefined);
});

test('the last port has no end after it', () => {
  assert.equal(
    bounds(
      portSet([
        { first: 80, last: 80 },
        { first: 1024, last: 65_535 },
      ]),
    ),
    '0) [80 81) [1024',
  );
});

test('a bound of IPv6 is written as an address of IPv6, also where those of IPv4 are mapped', () => {
  const { elements = [] } = sourceSet(6, [{ cidr: '::fffe:0:0/96', except: [] }]) ?? {};
  assert.deepEqual([...new Map(elements).keys()], ['::', '::fffe:0:0', '::ffff:0.0.0.0']);
});
