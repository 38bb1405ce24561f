/**
 * The types of weir's IP address management (IPAM, ipam.ts), which gives networks their subnets and containers their
 * addresses: its requests and responses, and what it needs from other parts of the agent.
 *
 * The "cluster CIDR" (the setting `cluster-cidr`) is the range from which a network without `--subnet` gets one. A mesh
 * network takes its subnet from a special range.
 */
import type { Cidr, Clock } from '../base/core/index.ts';
import type { Store } from '../base/kvstore/index.ts';
import type { AddressOwner, ClaimsSource } from './address-claims.ts';
import type { MeshRanges, PoolUse } from './mesh-subnet.ts';
import type { ClusterRange, HostRoute, RouteConflict } from './pool-registry.ts';

export interface IpamOptions {
  store: Store;
  /** The cluster CIDRs, from which networks get their subnets, IPv4 first. A missing family is not available on the host. */
  clusters: ClusterRange[];
  /** Returns dockerd's `default-address-pools`. For their address families, they replace `clusters` for new subnets. */
  dockerPools?: () => readonly ClusterRange[];
  /** Returns the subnets of all weir networks, also of those with another IPAM driver. */
  networkSubnets?: () => readonly string[];
  /** Returns the prefixes that the host routes, without weir's own routes. */
  hostRoutes?: () => HostRoute[];
  /** Called when the subnet of a new network is inside a wider route of the host. */
  onConflict?: (conflict: RouteConflict) => void;
  /**
   * Finds out which container requests an address, and which containers exist (address-claims.ts). Called for each
   * request that names no address. By default, nothing is known about containers.
   */
  claims?: ClaimsSource;
  /** Called when a subnet is full. Resolves to whether it has released an address of a service. */
  reclaim?: (subnet: string) => Promise<boolean>;
  /**
   * Called before Docker's pool or its gateway is released. Resolves to whether containers of another runtime, such as
   * Podman, still need them.
   */
  isNeeded?: (subnet: string) => Promise<boolean>;
  /** Resolves to the major version of dockerd. */
  dockerVersion?: () => Promise<number>;
  /** In a cluster: the slices of subnets that several hosts use. */
  slices?: SubnetSlices;
  /** In a cluster: keeps other hosts from choosing the subnet that this one chooses. */
  subnetClaims?: Record<'forNetwork' | 'withSubnet', WithClaim>;
  /** Returns the subnets of other hosts, which automatic subnets must not overlap. */
  elsewhere?: () => readonly string[];
  /** The address ranges of the mesh, which can change while the agent runs. Default: none. */
  mesh?: MeshRanges;
  /**
   * Returns whether the network that is being created is a mesh network. Called only in a mesh, for a pool whose request
   * has no subnet and no `use`.
   */
  useOfPool?: () => PoolUse;
  clock?: Clock;
}

/**
 * Claims one of the subnets that `candidates` yields, and calls `use` with it, or without one if that is not possible.
 * `taken` are the subnets that the cluster has.
 */
type WithClaim = <T>(
  candidates: (taken: readonly string[]) => Iterable<string>,
  use: (subnet?: string) => Promise<T>,
) => Promise<T>;

/**
 * Slices of subnets that several hosts use. Each host allocates only from its own ones. `subnet` is the first subnet of a
 * pool, and stands for its further ones too.
 */
export interface SubnetSlices {
  /** Returns this host's slices of a subnet; undefined if only this host uses the subnet. */
  of(subnet: string): readonly Cidr[] | undefined;
  /** Adds a slice with addresses of `range`. Resolves to false if none is free. */
  extend(subnet: string, range?: string): Promise<boolean>;
  /** Adds the slice that contains an address. Rejects with UserError ADDRESS_ELSEWHERE if another host has it. */
  extendTo(subnet: string, address: string): Promise<void>;
  /** Returns the names of the other hosts that have slices of a subnet. */
  otherOwners(subnet: string): Promise<string[]>;
}

/** A pool request from Docker. Options that the user has not set are "". */
export interface PoolRequest {
  addressSpace: string;
  subnet: string;
  range: string;
  ipv6: boolean;
  /** The container runtime that owns the pool. It is missing for Docker. */
  runtime?: string;
  /** Whether the pool is for a mesh network, if the caller knows. */
  use?: PoolUse;
}

export interface PoolResponse {
  id: string;
  cidr: string;
  /** Gateway with its prefix length ("10.210.0.1/32"), if Docker must not request one. */
  gateway?: string;
}

export interface AddressRequest {
  poolId: string;
  /** The requested address, or "" for any address. */
  address: string;
  isGateway: boolean;
  /** The container's name. Docker sends it from version 29 on. */
  containerName?: string;
  /** The container, if its runtime knows it before the request. */
  owner?: AddressOwner;
}

/** A row of `weir ipam list`: one subnet of a pool. */
export interface PoolStatus {
  id: string;
  cidr: string;
  /** The subnet that Docker knows: the first one of the pool, even if `cidr` is a further one. */
  subnet: string;
  range: string;
  gateway: string;
  /** Whether the next request would fail or get the address of a stopped container. */
  isFull: boolean;
  capacity: number;
  allocated: number;
  /** Quarantined addresses: free, but kept for the container that used them last. */
  quarantined: number;
}

/**
 * The state of Docker: subnets of its weir networks, and all addresses in use there, including gateways and auxiliary
 * addresses.
 */
export interface InUse {
  subnets: string[];
  addresses: string[];
}

/** On a single host, no subnet is divided. */
export const NO_SLICES: SubnetSlices = {
  of: () => undefined,
  extend: () => Promise.resolve(false),
  extendTo: () => Promise.resolve(),
  otherOwners: () => Promise.resolve([]),
};
