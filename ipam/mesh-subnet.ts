/**
 * Users can connect several clusters into a mesh. Containers on a mesh network then reach those of the other clusters,
 * so their addresses must be unique in the whole mesh. Each cluster therefore has its own address range for such
 * networks. This file picks a new mesh network's subnet from this cluster's range, and refuses any subnet that overlaps
 * another cluster's range.
 */
import { cidrsOverlap, parseCidr, UserError } from '../base/core/index.ts';
import type { Cidr, Family } from '../base/core/index.ts';
import type { NumberRange } from './address-number.ts';
import { freeSubnet, freeSubnetOfLength } from './free-subnet.ts';

/** Ranges from which ordinary networks get no subnets. */
export interface MeshRanges {
  /** The ranges of this cluster's mesh networks. */
  own: readonly string[];
  /**
   * The ranges of other clusters. If a cluster was disconnected, its range stays reserved until the time `closedUntil`, in
   * milliseconds since the epoch.
   */
  foreign: readonly { cluster: string; cidr: string; closedUntil?: number }[];
}

export const NO_MESH: MeshRanges = { own: [], foreign: [] };

/**
 * Whether a new pool is for a mesh network. That can be unknown, because Docker requests the pool before it sends the
 * network's options.
 */
export type PoolUse = 'mesh' | 'other' | 'unknown';

export interface SubnetWish {
  family: Family;
  /** Prefix length. Default: that of the range from which the subnet is taken, such as `ClusterRange.subnetLength`. */
  length?: number | undefined;
  /** Whether the subnet is for a mesh network. Default: 'other'. */
  use?: PoolUse | undefined;
  /** Further subnets that it must not overlap. */
  avoid?: readonly string[];
}

/**
 * A mesh network gets 1/64 of the range. So a /16 has room for 48 subnets of /22, each for 32 hosts, and then for 128
 * of /25.
 */
const NETWORK_BITS = 6;
/** Prefix lengths: an IPv4 mesh network gets between a /20 and a /24, and an IPv6 network a /64. */
const LENGTH = { largest: 20, ordinary: 24, ipv6: 64 } as const;
/** A subnet takes at most a quarter of the range, so that even a small range has several subnets. */
const MIN_NETWORK_BITS = 2;

/** Returns the prefix length of a subnet in this range, for a request that names none. */
function usualLength({ family, length }: Cidr, use: PoolUse): number {
  if (family === 6) return LENGTH.ipv6;
  const meshLength = Math.min(Math.max(length + NETWORK_BITS, LENGTH.largest), LENGTH.ordinary);
  return Math.max(use === 'mesh' ? meshLength : LENGTH.ordinary, length + MIN_NETWORK_BITS);
}

/**
 * Returns a free subnet of this cluster's mesh range if the network is or may be a mesh network, and otherwise
 * undefined. A network whose `use` is unknown gets one too, because a subnet cannot be changed later, and a subnet of
 * this range works for every network. Throws UserError POOLS_EXHAUSTED if there is none for a mesh network.
 */
export function meshSubnet(
  { own }: MeshRanges,
  { family, length, use = 'other' }: SubnetWish,
  taken: readonly NumberRange[],
): Cidr | undefined {
  const range = own.map(parseCidr).find((each) => each.family === family);
  if (range === undefined || use === 'other') return undefined;
  const usual = usualLength(range, use);
  const found =
    length === undefined ? freeSubnet(range, usual, taken) : freeSubnetOfLength(range, length, taken);
  // The last quarter of the range, with its smaller subnets, is kept for networks that are known to be mesh networks.
  if (use === 'unknown') return found?.length === (length ?? usual) ? found : undefined;
  if (found !== undefined) return found;
  const size = length === undefined ? '' : ` of size /${length}`;
  throw new UserError('POOLS_EXHAUSTED', `mesh range ${range.text} has no free subnet${size}`, {
    hint: 'remove networks that have subnets in it; `weir network list` shows them',
  });
}

/** Throws UserError POOL_OVERLAP if a subnet overlaps the range of another cluster. */
export function requireNotForeign({ foreign }: MeshRanges, subnet: Cidr): void {
  const range = foreign.find(({ cidr }) => cidrsOverlap(parseCidr(cidr), subnet));
  if (range === undefined) return;
  const { cidr, cluster, closedUntil } = range;
  const wait = closedUntil === undefined ? '' : `, or wait until ${new Date(closedUntil).toISOString()}`;
  const which = closedUntil === undefined ? 'cluster' : 'the disconnected cluster';
  throw new UserError('POOL_OVERLAP', `${subnet.text} overlaps ${cidr}, the range of ${which} ${cluster}`, {
    hint: `choose another --subnet${wait}`,
  });
}
