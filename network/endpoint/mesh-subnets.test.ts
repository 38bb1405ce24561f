import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requireMeshSubnets } from './mesh-subnets.ts';

const RANGES = ['10.64.0.0/16', 'fd64::/48'];

function check(pools: string[], isMesh: boolean, { ranges = RANGES, isAutomatic = false } = {}): void {
  requireMeshSubnets({ pools, isMesh }, { ranges, isAutomatic: () => isAutomatic });
}

test('a mesh network needs a range, and other networks do not', () => {
  assert.throws(() => check(['10.64.1.0/24'], true, { ranges: [] }), { code: 'MESH_REQUIRED' });
  check(['10.64.1.0/24'], false, { ranges: [] });
});

test('each subnet of a mesh network is inside the range of its family, if there is one', () => {
  check(['10.64.1.0/24', 'fd64:0:0:1::/64'], true);
  check(['10.64.1.0/24', 'fd09::/64'], true, { ranges: ['10.64.0.0/16'] });
  for (const pools of [['10.9.0.0/24'], ['10.0.0.0/8'], ['10.64.1.0/24', 'fd09::/64']])
    assert.throws(() => check(pools, true), { code: 'MESH_SUBNET', hint: /leave out --subnet/ });
  assert.throws(() => check(['10.9.0.0/24'], true, { isAutomatic: true }), { hint: /repeat the command/ });
});

test('a user cannot give another network a subnet that overlaps the range of the mesh', () => {
  for (const subnet of ['10.64.1.0/24', '10.0.0.0/8', 'fd64::/64'])
    assert.throws(() => check([subnet], false), { code: 'POOL_OVERLAP' });
  check(['10.9.0.0/24', 'fd09::/64'], false);
  check(['10.64.1.0/24'], false, { isAutomatic: true });
});
