/**
 * IP address management (IPAM): pools, addresses of containers, and Docker's IpamDriver protocol.
 *
 * Guarantees: an address is allocated only once at a time. A call is acknowledged after its result is stored. A
 * rejected request changes nothing, and a release can be repeated. Existing pools keep working if the host's routes or
 * the agent's options change.
 *
 * Caution: networks of earlier versions share one subnet, so the subnet of a pool does not identify its network.
 */
export type { AddressClaims, AddressOwner, ClaimsSource } from './address-claims.ts';
export { ADDRESS_SPACES, createIpamDriver, IPAM_CAPABILITIES } from './ipam-driver.ts';
export type {
  AddressRequest,
  IpamOptions,
  InUse,
  PoolResponse,
  PoolRequest,
  PoolStatus,
} from './contract.ts';
export { Ipam } from './ipam.ts';
export type { ClusterRange, HostRoute, RouteConflict } from './pool-registry.ts';
export { recordSharedPools } from './shared-pools.ts';
export { ipamStatus } from './status.ts';
export type { PoolUse } from './mesh-subnet.ts';
