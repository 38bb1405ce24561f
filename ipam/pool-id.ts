/**
 * When Docker creates a network, it requests a pool of addresses from weir, and gets an ID that it sends back with each
 * later request. This file builds and parses these IDs. An ID contains all properties of the pool except its network,
 * as in `local/10.77.0.0/16[/10.77.8.0/24]/<token>`: Docker's address space, the subnet, the optional `--ip-range`, and
 * a random token, which distinguishes pools with the same subnet.
 */
import { randomBytes } from 'node:crypto';
import { UserError, cidrContains, parseCidr } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';

/**
 * Docker's address spaces. Swarm allocates an address first in the global one, then the same address in the local one.
 */
export const ADDRESS_SPACES = ['local', 'global'] as const;
export type AddressSpace = (typeof ADDRESS_SPACES)[number];

export interface Pool {
  id: string;
  addressSpace: AddressSpace;
  cidr: Cidr;
  /** Addresses are allocated from this range unless a specific one is requested (--ip-range). */
  range?: Cidr;
}

export function parseAddressSpace(text: string): AddressSpace {
  const addressSpace = ADDRESS_SPACES.find((known) => known === text);
  if (addressSpace === undefined)
    throw new UserError(
      'BAD_REQUEST',
      `address space ${JSON.stringify(text)} is not one of ${ADDRESS_SPACES.join(', ')}`,
    );
  return addressSpace;
}

/** Returns a pool with a new unique ID, even if another pool has the same subnet. */
export function newPool(pool: Omit<Pool, 'id'>): Pool {
  const { addressSpace, cidr, range } = pool;
  const parts = [
    addressSpace,
    cidr.text,
    ...(range === undefined ? [] : [range.text]),
    randomBytes(6).toString('hex'),
  ];
  return { ...pool, id: parts.join('/') };
}

/** Returns undefined for an ID that `newPool` has not created. */
export function parsePoolId(id: string): Pool | undefined {
  const match = /^(local|global)\/([^/]+\/\d+)(?:\/([^/]+\/\d+))?\/[0-9a-f]{12}$/.exec(id);
  if (match === null) return undefined;
  const [, addressSpace, prefix, part] = match;
  try {
    const cidr = parseCidr(prefix!);
    if (part === undefined) return { id, addressSpace: parseAddressSpace(addressSpace!), cidr };
    const range = parseCidr(part);
    return cidrContains(cidr, range)
      ? { id, addressSpace: parseAddressSpace(addressSpace!), cidr, range }
      : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the key of an address that a pool has allocated. */
export function allocationKey(address: string, poolId: string): string {
  return `${address} ${poolId}`;
}

/** Whether two pools have the same address space, subnet and range. */
export function isSamePool(one: Pool, other: Pool): boolean {
  return (
    one.addressSpace === other.addressSpace &&
    one.cidr.text === other.cidr.text &&
    one.range?.text === other.range?.text
  );
}
