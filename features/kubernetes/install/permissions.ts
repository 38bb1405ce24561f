/** What an agent may do in Kubernetes. The printed roles and the check of credentials both come from here. */

/** `services` is a host that is no node, and only serves Services. */
export type Role = 'node' | 'services';

export interface Permission {
  group: string;
  resources: string[];
  verbs: string[];
}

const FOLLOW = ['list', 'watch'];

const OF_SERVICES: Permission[] = [
  { group: '', resources: ['services'], verbs: FOLLOW },
  { group: 'discovery.k8s.io', resources: ['endpointslices'], verbs: FOLLOW },
];

export const PERMISSIONS: Record<Role, Permission[]> = {
  services: OF_SERVICES,
  node: [
    ...OF_SERVICES,
    { group: '', resources: ['pods', 'namespaces'], verbs: ['get', ...FOLLOW] },
    // a LoadBalancer gets its floating address
    { group: '', resources: ['services'], verbs: ['get'] },
    { group: '', resources: ['services/status'], verbs: ['patch'] },
    { group: '', resources: ['nodes'], verbs: FOLLOW },
    { group: '', resources: ['events'], verbs: ['create'] },
    { group: 'networking.k8s.io', resources: ['networkpolicies'], verbs: FOLLOW },
    {
      group: 'cilium.io',
      resources: ['ciliumnetworkpolicies', 'ciliumclusterwidenetworkpolicies'],
      verbs: FOLLOW,
    },
  ],
};
