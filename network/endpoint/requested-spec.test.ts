import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { fulfils, requestedSpec } from './requested-spec.ts';

test('a network fulfils a request that has its options and names no other addresses', () => {
  const spec = (more: Partial<api.NetworkSpec>) => requestedSpec({ name: 'shop', ...more }, 'weir');
  const subnets = ['10.1.0.0/24'];
  const existing = spec({
    subnets,
    gateways: ['10.1.0.1'],
    options: { 'com.docker.network.enable_ipv4': 'true' },
  });
  for (const same of [{}, { subnets }, { subnets, gateways: ['10.1.0.1'] }])
    assert.ok(fulfils(existing, spec(same)));
  for (const other of [
    { subnets: ['10.2.0.0/24'] },
    { subnets, gateways: ['10.1.0.9'] },
    { subnets, ipRanges: ['10.1.0.0/25'] },
    { internal: true },
    { ipv6: true },
    { options: { 'weir.span': 'cluster' } },
  ])
    assert.ok(!fulfils(existing, spec(other)), JSON.stringify(other));
});

test("only the options that Docker adds by itself are ignored, and a request may name some of a network's subnets", () => {
  const spec = (options: Record<string, string>) => requestedSpec({ name: 'shop', options }, 'weir');
  const dual = (...subnets: string[]) => requestedSpec({ name: 'shop', ipv6: true, subnets }, 'weir');
  const fulfilsPlain = (key: string, value: string): boolean => fulfils(spec({ [key]: value }), spec({}));
  assert.equal(fulfilsPlain('com.docker.network.enable_ipv6', 'false'), true);
  assert.equal(fulfilsPlain('com.docker.network.enable_ipv4', 'false'), false);
  assert.equal(fulfilsPlain('weir.audit', 'true'), false);
  assert.ok(fulfils(dual('10.1.0.0/24', 'fd00::/64'), dual('fd00::/64')));
});
