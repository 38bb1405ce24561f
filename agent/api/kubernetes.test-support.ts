/** One request for each response of the routes that install and uninstall Kubernetes. */
import type { KubernetesCalls } from './kubernetes.ts';

export const SAMPLE_KUBERNETES: KubernetesCalls = {
  state: () => ({ role: 'node', nodeName: 'node1', isRestarting: false }),
  manifest: (isServicesOnly) => ({ yaml: isServicesOnly ? 'services' : 'node' }),
  install: ({ server = 'https://api', subnets = [] }) => ({
    server,
    subnets,
    hasOwnToken: false,
    files: [],
    warnings: [],
  }),
  uninstall: () => ({ role: 'node', removed: [] }),
};

const path = '/v1/kubernetes';
const INSTALL = { method: 'put', path } as const;

export const KUBERNETES_CASES = [
  { method: 'get', path, want: { nodeName: 'node1' } },
  {
    method: 'get',
    path: `${path}/manifest`,
    url: `${path}/manifest?servicesOnly=true`,
    want: { yaml: 'services' },
  },
  { method: 'delete', path, want: { role: 'node' } },
  { ...INSTALL, body: { kubeconfig: '/k', subnets: ['fd00::/64'] }, want: { subnets: ['fd00::/64'] } },
  { ...INSTALL, body: { kubeconfig: 'k' }, status: 400 },
  { ...INSTALL, body: { server: 'https://api', token: 't' }, status: 400 },
  { ...INSTALL, body: { kubeconfig: '/k', token: 't' }, status: 400 },
  { ...INSTALL, body: { kubeconfig: '/k', servicesOnly: true, nodeName: 'a' }, status: 400 },
] as const;
