/** Sample floating addresses, and one request for each response of their routes. */
import type { api } from '../../base/core/index.ts';
import type { FloatingCalls } from './floating.ts';

const LAN: api.FloatingRange = {
  name: 'lan',
  first: '192.0.2.240',
  last: '192.0.2.249',
  announce: 'arp',
  hosts: [],
};

export const SAMPLE_FLOATING: FloatingCalls = {
  addresses: () => [
    { address: LAN.first, range: 'lan', announce: 'arp', hosts: ['host1'], services: ['web'] },
  ],
  ranges: () => [LAN],
  add: (name, { hosts = [] }) => ({ range: { ...LAN, name, hosts }, change: 'added' }),
  delete: (name) => ({ ...LAN, name }),
  release: (address) => ({ address, network: 'shop', service: 'web' }),
};

const RANGE = { path: '/v1/floating/ranges/{id}', url: '/v1/floating/ranges/edge' };

export const FLOATING_CASES = [
  { method: 'get', path: '/v1/floating/addresses', want: { length: 1 } },
  { method: 'get', path: '/v1/floating/ranges', want: { length: 1 } },
  {
    method: 'put',
    ...RANGE,
    body: { addresses: '192.0.2.0/28', hosts: ['a'] },
    want: { range: { ...LAN, name: 'edge', hosts: ['a'] } },
  },
  { method: 'put', ...RANGE, body: { announce: 'arp' }, status: 400 },
  { method: 'put', ...RANGE, body: { addresses: '192.0.2.1', hosts: 'a' }, status: 400 },
  { method: 'delete', ...RANGE, want: { name: 'edge' } },
  {
    method: 'delete',
    path: '/v1/floating/addresses/{id}',
    url: '/v1/floating/addresses/fd00%3A%3A1',
    want: { address: 'fd00::1' },
  },
] as const;
