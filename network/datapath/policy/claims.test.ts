import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../../../base/core/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { type ClaimedPrefix, Claims } from './claims.ts';

const VIRTUAL: ClaimedPrefix = { cidr: parseCidr('10.210.0.100'), isVirtual: true };
const ROUTED: ClaimedPrefix = { cidr: parseCidr('fd09::/64'), isVirtual: false };

function setUp() {
  const { claim } = fakeMaps().maps;
  const entries = (): string[] =>
    Array.from(
      claim.entries(),
      ([{ ifindex, address, prefixLength }, { holder }]) => `${ifindex} ${address}/${prefixLength} ${holder}`,
    ).toSorted();
  const claims = new Claims(claim);
  claims.commit();
  return { claim, claims, entries };
}

test('the oldest container holds a virtual address, and the next one gets it after its removal', () => {
  const { claims, entries } = setUp();
  claims.set('old', 5, [VIRTUAL, ROUTED]);
  claims.set('new', 7, [VIRTUAL]);
  assert.deepEqual(entries(), [
    '0 10.210.0.100/160 5',
    '5 10.210.0.100/160 5',
    '5 fd09::/96 0',
    '7 10.210.0.100/160 7',
  ]);
  claims.remove('old');
  assert.deepEqual(entries(), ['0 10.210.0.100/160 7', '7 10.210.0.100/160 7']);
});

test('the claims of an earlier process stay in force until the commit', () => {
  const { claim, claims, entries } = setUp();
  claims.set('gone', 5, [ROUTED]);
  const next = new Claims(claim);
  next.set('running', 7, [ROUTED]);
  assert.deepEqual(entries(), ['5 fd09::/96 0']);
  next.commit();
  assert.deepEqual(entries(), ['7 fd09::/96 0']);
});

test('the removal of a container without claims does not touch the map', (t) => {
  const { claim, claims } = setUp();
  claims.set('router', 5, [ROUTED]);
  const replace = t.mock.method(claim, 'replace');
  claims.remove('web');
  assert.equal(replace.mock.callCount(), 0);
});
