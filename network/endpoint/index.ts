/**
 * Manages endpoints and networks from their creation to their removal, for any container runtime. A runtime such as
 * Docker only has to implement the interface `Runtime`.
 *
 * Guarantees: a call resolves after its result is stored and active in the datapath. A call that fails changes nothing.
 * Calls can be repeated. A container whose labels are unknown has the identity `init`.
 */
export type {
  Container,
  EndpointDatapath,
  EndpointFacts,
  IdentitySource,
  LabelFilter,
  Member,
  Membership,
  NetworkSpec,
  PodFacts,
  PrivateNames,
  Records,
  Runtime,
} from './contract.ts';
export type { FamilyRouting } from './container-routes.ts';
export type { EndpointState, EndpointView } from './endpoint.ts';
export { Endpoints, type Joined } from './endpoints.ts';
export type { EndpointsOptions } from './options.ts';
export { guestLabels, Guests, type ListedGuest } from './guests.ts';
export { guestsStatus } from './guests-status.ts';
export * from './image-labels.ts';
export { parseMac } from './mac.ts';
export * from './missing-ports.ts';
export * from './network-options.ts';
export { OwnNetworks } from './own-networks.ts';
export { isOfDocker } from './requests.ts';
export { RuntimeNetworks, type ConfiguredContainers } from './runtime-networks.ts';
export type { DockerNetworkSpec, NetworkSpecs } from './network-specs.ts';
export { namesNetwork, usedSubnets, type Network, Networks } from './networks.ts';
export { PolicyLabels, type RequestProxy, shortened } from './policy-labels.ts';
export type {
  EndpointAddresses,
  EndpointRequest,
  JoinRequest,
  NetworkOptions,
  NetworkRequest,
} from './requests.ts';
export { withoutTasks } from './service-membership.ts';
export { parseSources, withSourceLabel } from './source-label.ts';
export * from './unenforced-rules.ts';
export { endpointsStatus } from './status.ts';
export type { NetworkSettings } from './networks.ts';
export { selectEndpoint, selectEndpoints, selectIdentity } from './select.ts';
export { fulfils, requestedSpec } from './requested-spec.ts';
export { DOCKER_RUNTIME } from './requests.ts';
export { ExpectedNetworks } from './runtime-networks.ts';
export { requireMeshSubnets } from './mesh-subnets.ts';
export { isMountedNamespace } from './mounted-namespace.ts';
export { BRIDGED_PREFIX } from './table.ts';
