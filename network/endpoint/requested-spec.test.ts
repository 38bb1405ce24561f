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
