/** Finds subnets in the ranges of a mesh. */
import { cidrsOverlap, parseCidr, UserError } from '../base/core/index.ts';
import type { Cidr, Family } from '../base/core/index.ts';
import type { NumberRange } from './address-number.ts';
import { freeSubnet, freeSubnetOfLength } from './free-subnet.ts';

/** Ranges from which ordinary networks get no subnets. */
export interface MeshRanges {
  /** Those of this cluster's mesh networks. */
  own: readonly string[];
  /** Those of other clusters. `closedUntil` is set for a disconnected one. */
  foreign: readonly { cluster: string; cidr: string; closedUntil?: number }[];
}

export const NO_MESH: MeshRanges = { own: [], foreign: [] };

/** What is known about the network of a new pool. Docker asks for the pool before it sends the network's options. */
export type PoolUse = 'mesh' | 'other' | 'unknown';

export interface SubnetWish {
  family: Family;
  /** Prefix length. Default: the usual one. */
  length?: number | undefined;
  /** Default: other. */
  use?: PoolUse | undefined;
}

/** A /16 has space for 48 subnets of /22, each for 32 hosts, and then for 128 of /25. */
const NETWORK_BITS = 6;
const LENGTH = { largest: 20, ordinary: 24, ipv6: 64 } as const;
/** Even a small range has several subnets. */
const MIN_NETWORK_BITS = 2;

function usualLength({ family, length }: Cidr, use: PoolUse): number {
  if (family === 6) return LENGTH.ipv6;
  const roomy = Math.min(Math.max(length + NETWORK_BITS, LENGTH.largest), LENGTH.ordinary);
  return Math.max(use === 'mesh' ? roomy : LENGTH.ordinary, length + MIN_NETWORK_BITS);
}

/**
 * Returns a free subnet of the own range for a network that is or may be a mesh network, else undefined. A subnet cannot be
 * changed later, and one of this range works for every network. Throws UserError POOLS_EXHAUSTED for a mesh network.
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
  // the last quarter, with its smaller subnets, is left to those that need it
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
