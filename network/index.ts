/**
 * What every container needs: networks, addresses, identities, the stored policy, endpoints and services. The parts
 * datapath/, endpoint/ and service/ have the logic, and this folder turns them into subsystems and API routes. It
 * imports no feature and no container runtime: these add to it through `Extensions`.
 */
export { clusterRanges } from './prefixes.ts';
export { addressOfNode, type AddressSources, hasAddress } from './node-address.ts';
export { nodeFacts, mdnsAddresses, missingJoinedAddress } from './node.ts';
export { Extensions } from './extensions.ts';
export { namedService, serviceRoutes } from './api/services.ts';
export { readImport, policyRoutes } from './api/policy-routes.ts';
export { labelsOfIdentity } from './subsystems/datapath.ts';
export { policyStatus } from './policy/status.ts';
export { lostEvents, bpfViews, bpfRoutes } from './api/bpf.ts';
export { networkView, configRoutes } from './api/host-routes.ts';
export { PolicyRepository, FIRST_REVISION } from './policy/repository.ts';
export { Rollback } from './policy/rollback.ts';
export type { AuditedChange } from './api/policy-audit.ts';
export { BUILT_IN_PRESETS } from './presets/built-in.ts';
export { readFolder } from './presets/read-folder.ts';
export { POLICY_KEY, readLargeState, readState } from './policy/state.ts';
export { laterOverlaps, overlapWithoutHost } from './mesh-overlap.ts';
export { findProjectClash } from './policy/status.ts';
export { HostPresets } from './presets/host-presets.ts';
export { PENDING_KEY } from './policy/pending.ts';
export {
  ENDPOINTS_QUESTION,
  clusterEndpoints,
  hostEndpoints,
  type HostEndpoints,
  endpointViews,
  type EndpointSources,
} from './api/endpoint-views.ts';
export { PolicyRevisions } from './policy/revisions.ts';
export type { PolicyFile } from './policy/large-files.ts';
export { endpointRoutes } from './api/endpoint-routes.ts';
export { networkSlices } from './shared-subnets.ts';
