/** The kinds of policy objects. */
import type { ApiObject } from '../../../policy/index.ts';
import type { Kind } from '../client/collection.ts';

interface Received {
  metadata?: { name?: string; namespace?: string; uid?: string };
  spec?: unknown;
  specs?: unknown;
}

function policyKind(kind: ApiObject['kind'], group: string, name: string): Kind<ApiObject> {
  const reduce = (object: unknown): ApiObject => {
    const { metadata: { name = '', namespace, uid = '' } = {}, spec, specs } = object as Received;
    return { kind, name, ...(namespace !== undefined && { namespace }), uid, spec, specs };
  };
  return {
    name,
    path: `/apis/${group}/${name}`,
    reduce,
    ...(kind !== 'NetworkPolicy' && { isOptional: true }),
  };
}

export const POLICY_KINDS: readonly Kind<ApiObject>[] = [
  policyKind('NetworkPolicy', 'networking.k8s.io/v1', 'networkpolicies'),
  policyKind('CiliumNetworkPolicy', 'cilium.io/v2', 'ciliumnetworkpolicies'),
  policyKind('CiliumClusterwideNetworkPolicy', 'cilium.io/v2', 'ciliumclusterwidenetworkpolicies'),
];
