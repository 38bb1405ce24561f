/** A sample network, and one request for each response of the routes that change networks. */
import type { api } from '../../base/core/index.ts';
import type { AgentState } from './state.ts';

const NETWORK: api.Network = {
  id: 'n1',
  name: 'app-net',
  subnets: ['10.210.0.0/24'],
  gateways: ['169.254.1.1'],
  isolation: 'network',
  internal: false,
  mtu: 1500,
  endpoints: 2,
  ignoredOptions: ['com.docker.network.bridge.name=br0'],
};

export const SAMPLE_NETWORKS: Pick<
  AgentState,
  'networks' | 'createNetwork' | 'deleteNetwork' | 'installCni'
> = {
  networks: () => [NETWORK],
  createNetwork: ({ name, subnets = [] }) => ({ ...NETWORK, name, subnets, runtime: 'weir' }),
  deleteNetwork: (name) => ({ ...NETWORK, name }),
  installCni: ({ binDir }) => ({ files: [{ path: `${binDir}/weir`, change: 'written' }] }),
};

const CREATE = { method: 'post', path: '/v1/networks' } as const;
const INSTALL = { method: 'put', path: '/v1/cni' } as const;

export const NETWORK_CASES = [
  { ...CREATE, body: { name: 'shop', subnets: ['fd00::/64'] }, want: { subnets: ['fd00::/64'] } },
  { ...CREATE, body: { name: 'shop', options: { 'weir.mtu': 1400 } }, status: 400 },
  { ...CREATE, body: { name: 'shop', options: 'weir.mtu' }, status: 400 },
  { ...CREATE, body: { name: 'shop', ipv6: 'yes' }, status: 400 },
  { method: 'delete', path: '/v1/networks/{id}', url: '/v1/networks/shop', want: { name: 'shop' } },
  { ...INSTALL, body: { binDir: '/bin' }, want: { files: [{ path: '/bin/weir', change: 'written' }] } },
  { ...INSTALL, body: { binDir: 'bin' }, status: 400 },
  { ...INSTALL, body: { confDir: '/etc/a\nb' }, status: 400 },
  { ...INSTALL, body: { cniVersion: '0.3.1' }, status: 400 },
] as const;
