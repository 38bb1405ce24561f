/** The objects that a cluster needs for weir, as text for `kubectl apply`. */
import { yaml } from '../../../base/core/index.ts';
import { PERMISSIONS, type Role } from './permissions.ts';

export const ACCOUNT_NAMESPACE = 'kube-system';
/** Also the names of their roles, bindings and Secrets. */
export const ACCOUNTS: Record<Role, string> = { node: 'weir', services: 'weir-services' };

const RBAC = 'rbac.authorization.k8s.io';

export function buildManifest(role: Role): string {
  const definitions = [
    resourceDefinition('CiliumNetworkPolicy', 'Namespaced', 'cnp'),
    resourceDefinition('CiliumClusterwideNetworkPolicy', 'Cluster', 'ccnp'),
  ];
  const objects = [...accountObjects(role), ...(role === 'node' ? definitions : [])];
  return objects
    .map((object) => `---\n${yaml().stringify(object, { aliasDuplicateObjects: false })}`)
    .join('');
}

/** Returns the command that creates the objects. */
export function applyCommand(role: Role): string {
  return `sudo weir kubernetes install${role === 'node' ? '' : ' --services-only'} | kubectl apply -f -`;
}

function accountObjects(role: Role): object[] {
  const name = ACCOUNTS[role];
  const account = { name, namespace: ACCOUNT_NAMESPACE };
  const rules = PERMISSIONS[role].map(({ group, resources, verbs }) => ({
    apiGroups: [group],
    resources,
    verbs,
  }));
  return [
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: account },
    {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { ...account, annotations: { 'kubernetes.io/service-account.name': name } },
      type: 'kubernetes.io/service-account-token',
    },
    { apiVersion: `${RBAC}/v1`, kind: 'ClusterRole', metadata: { name }, rules },
    {
      apiVersion: `${RBAC}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name },
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name },
      subjects: [{ kind: 'ServiceAccount', ...account }],
    },
  ];
}

/** The server keeps every field, so that the agents see a mistyped one and report it. */
function resourceDefinition(kind: string, scope: string, shortName: string): object {
  const singular = kind.toLowerCase();
  const plural = singular.replace(/y$/, 'ies');
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.cilium.io` },
    spec: {
      group: 'cilium.io',
      scope,
      names: { kind, singular, plural, shortNames: [shortName] },
      versions: [{ name: 'v2', served: true, storage: true, schema }],
    },
  };
}
