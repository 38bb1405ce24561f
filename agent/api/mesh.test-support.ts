/** A sample mesh, and one request for each response of its routes. */
import type { api } from '../../base/core/index.ts';
import type { MeshCalls } from './mesh.ts';

const EU = { name: 'eu', cidr: '10.221.0.0/16' };
const TOKEN = { token: 'weirmesh1-abc.01234567', expires: '2030-01-01T00:00:00.000Z' };
const US: api.MeshCluster = {
  name: 'us',
  cidr: '10.222.0.0/16',
  state: 'partial',
  hosts: 1,
  containers: 3,
  hostDetails: [{ name: 'us1', address: '192.0.2.7', isReachable: true, latencyMs: 80.5 }],
  faults: [{ from: 'eu2', host: 'us1', port: 8475, protocol: 'UDP', message: 'us1 does not answer' }],
};

export const SAMPLE_MESH: MeshCalls = {
  status: () => ({ self: EU, healthy: false, clusters: [US], unchecked: [] }),
  init: (self) => ({ ...self, ...TOKEN, unchecked: [] }),
  token: () => ({ ...EU, ...TOKEN }),
  connect: () => ({ ...US, isNew: true, unchecked: [] }),
  disconnect: (name) => ({ name, cidr: US.cidr, self: 'eu', isMutual: true, validTokens: 0 }),
};

export const MESH_CASES = [
  { method: 'get', path: '/v1/mesh', want: { healthy: false } },
  { method: 'put', path: '/v1/mesh', body: EU, want: EU },
  { method: 'put', path: '/v1/mesh', body: { name: 'eu' }, status: 400 },
  { method: 'post', path: '/v1/mesh/tokens', want: TOKEN },
  { method: 'post', path: '/v1/mesh/peers', body: { token: TOKEN.token }, want: { isNew: true } },
  { method: 'post', path: '/v1/mesh/peers', body: { token: 1 }, status: 400 },
  { method: 'delete', path: '/v1/mesh/peers/{id}', url: '/v1/mesh/peers/us', want: { name: 'us' } },
] as const;
