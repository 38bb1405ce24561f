/**
 * Validates the `--subnet` and `--ip-range` of `docker network create`. It refuses subnets that containers cannot use,
 * such as loopback or multicast ranges, and those that overlap a prefix that is in use.
 */
import { UserError, addressBits, cidrContains, cidrsOverlap, parseCidr } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';

/** Prefixes that cannot be used for containers, with the reason. */
const UNUSABLE: [Cidr, string][] = [
  [parseCidr('0.0.0.0/8'), '"this network"'],
  [parseCidr('127.0.0.0/8'), 'loopback'],
  [parseCidr('169.254.0.0/16'), "link-local, used for weir's gateways"],
  [parseCidr('224.0.0.0/3'), 'multicast and reserved'],
  [parseCidr('::/8'), 'loopback, mapped and translated addresses'],
  [parseCidr('fe80::/10'), "link-local, used for weir's gateways"],
  [parseCidr('ff00::/8'), 'multicast'],
];
/** The smallest subnet has four addresses, two or three of which are usable. */
const HOST_BITS = 2;

/**
 * Parses --subnet. Throws UserError SUBNET_INVALID.
 * @error SUBNET_INVALID The `--subnet` cannot be used for containers: it is a loopback, link-local, multicast or
 * reserved range, or smaller than /30 (IPv6: /126).
 */
export function parseSubnet(text: string): Cidr {
  const cidr = parseCidr(text);
  const size = 'write the address of a subnet; only --subnet of Docker 29 or newer can give just a size';
  const unusable = UNUSABLE.find(([prefix]) => cidrsOverlap(prefix, cidr));
  if (unusable !== undefined)
    throw new UserError(
      'SUBNET_INVALID',
      `subnet ${cidr.text} overlaps ${unusable[0].text}, ${unusable[1]}`,
      {
        ...(wantedLength(text) !== undefined && { hint: size }),
      },
    );
  requireSpace(cidr);
  return cidr;
}

/**
 * Returns 26 for "0.0.0.0/26", which requests any subnet of this size, as "::/80" does. Returns undefined for other
 * subnets.
 */
export function wantedLength(text: string): number | undefined {
  return /^(0\.0\.0\.0|::)\//.test(text) ? parseCidr(text).length : undefined;
}

/** Throws UserError SUBNET_INVALID if a subnet has no space for a gateway and a container. */
export function requireSpace(cidr: Cidr): void {
  const longest = addressBits(cidr.family) - HOST_BITS;
  if (cidr.length > longest)
    throw new UserError('SUBNET_INVALID', `subnet ${cidr.text} is too small`, {
      hint: `a /${longest} is the smallest`,
    });
}

/** Parses --ip-range; undefined for "". */
export function parseRange(text: string, subnet: Cidr): Cidr | undefined {
  if (text === '') return undefined;
  const range = parseCidr(text);
  if (!cidrContains(subnet, range))
    throw new UserError('RANGE_INVALID', `IP range ${range.text} is not inside the subnet ${subnet.text}`);
  return range;
}

/**
 * Throws UserError POOL_OVERLAP if a new subnet overlaps one of the prefixes.
 * @error POOL_OVERLAP The subnet overlaps another weir network, or a route or address of the host. Choose another
 * `--subnet`. If you have given no `--subnet`, the cause is a route of the host that covers the whole `cluster-cidr`,
 * from which weir takes subnets. For example, a VPN routes 10.0.0.0/8, and `cluster-cidr` is 10.210.0.0/16. Set another
 * `cluster-cidr`, or give a `--subnet`: weir accepts one that lies inside such a wider route, unless that route is the
 * subnet of one of the host's interfaces.
 */
export function requireNoOverlap(
  subnet: Cidr,
  others: Iterable<{ cidr: Cidr; what: string; hint?: string }>,
): void {
  for (const { cidr, what, hint } of others) {
    if (cidr.length > 0 && cidrsOverlap(subnet, cidr)) {
      throw new UserError('POOL_OVERLAP', `${subnet.text} overlaps ${cidr.text}, ${what}`, {
        hint: hint ?? 'choose another --subnet',
      });
    }
  }
}
