/**
 * Gives containers their identities. An identity is a number that stands for a set of labels, so that weir's BPF
 * programs can enforce rules on labels by comparing numbers.
 *
 * Equal label sets have the same number, with one exception: in a cluster, an endpoint that started while the
 * cluster-wide number was unavailable keeps the number that its host gave it. A number is durable before it is
 * returned. It is not reused for another label set until an hour after its last endpoint was deleted.
 *
 * This folder does not use Docker, BPF or the policy. The caller passes the store (`IdentityRecords`) and the `Clock`.
 * After a restart, call `acquire` for every restored endpoint before `endRestore` and before `collect`, which frees
 * unused numbers.
 */
export { type CidrIdentity, CidrIdentities } from './cidr-identities.ts';
export {
  FIRST_ENDPOINT_IDENTITY,
  FIRST_NAMED_IDENTITY,
  type Identity,
  isCidrIdentity,
  isEndpointIdentity,
  isMeshIdentity,
  isNamedIdentity,
  LAST_MESH_INDEX,
  meshIdentity,
  NAMED_IDENTITIES,
} from './identity.ts';
export {
  type IdentityRecords,
  type HeldIdentity,
  IdentityAllocator,
  type Numbers,
} from './identity-allocator.ts';
export {
  CLUSTER_LABEL,
  labelledCluster,
  type Label,
  NAME_LABEL,
  NETWORK_LABEL,
  canonicalLabels,
  formatLabel,
  isLabelSource,
  networkLabel,
  parseLabel,
} from './label.ts';
export { LabelFilter } from './label-filter.ts';
export {
  isChangingPodKey,
  isDerivedPodKey,
  isPodName,
  NAMED_PORT_PREFIX,
  namedPortKey,
  NAMESPACE_LABEL_PREFIX,
  POD_NAMESPACE_KEY,
  POD_NAMESPACE_LABEL,
  POD_NETWORK,
  POD_SOURCE,
  podIdentityLabels,
  SERVICE_ACCOUNT_KEY,
  WORKLOAD_KEY,
  WORKLOAD_KIND_KEY,
  WORKLOAD_LABEL,
} from './pod-labels.ts';
export { RESERVED, type ReservedName } from './reserved.ts';
export { isGeneratedName } from './generated-names.ts';
export { SERIES_LABEL, seriesOf } from './series.ts';
