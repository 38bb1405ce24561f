import { ipFamily, parseCidr, UserError } from '../base/core/index.ts';
import type { PoolRequest } from './contract.ts';
import { parseAddressSpace } from './pool-id.ts';
import type { Pool } from './pool-id.ts';
import type { PoolRegistry } from './pool-registry.ts';
import { parseRange, parseSubnet, requireSpace } from './subnet.ts';

/**
 * Returns the pool that Docker requests, with a free subnet if the request names none, or only its prefix `length`. Throws
 * UserError.
 */
export function parsePoolRequest(
  { addressSpace, subnet, range, ipv6, use }: PoolRequest,
  pools: PoolRegistry,
  length?: number,
): Omit<Pool, 'id'> {
  const isFree = subnet === '' || length !== undefined;
  if (isFree && range !== '')
    throw new UserError('RANGE_INVALID', `IP range ${range} has no subnet`, {
      hint: 'add --subnet with an address',
    });
  // Swarm managers request IPv6 subnets without the `V6` flag.
  const family = ipv6 ? 6 : subnet === '' ? 4 : ipFamily(subnet);
  pools.requireFamily(family);
  if (length !== undefined) requireSpace(parseCidr(subnet));
  const cidr = isFree
    ? pools.freeSubnet({ family, length: length === 0 ? undefined : length, use })
    : parseSubnet(subnet);
  if (cidr.family !== family)
    throw new UserError('SUBNET_INVALID', `subnet ${cidr.text} is not an IPv6 subnet`);
  const part = parseRange(range, cidr);
  return {
    addressSpace: parseAddressSpace(addressSpace),
    cidr,
    ...(part !== undefined && { range: part }),
  };
}
