/**
 * Represents IPv4 and IPv6 addresses as integers, and subnets as ranges of integers. So the code that allocates
 * addresses and subnets can count, compare and iterate over them in the same way for both families.
 */
import { addressNumber, addressFromNumber, cidrSize } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';

export interface NumberRange {
  first: bigint;
  last: bigint;
}

export const numberOf = addressNumber;
export const addressOf = addressFromNumber;

/** Returns the first and last address of a prefix. */
export function numberRange(cidr: Cidr): NumberRange {
  const first = numberOf(cidr.address);
  return { first, last: first + cidrSize(cidr) - 1n };
}

/** Returns the upper half of a prefix. */
export function upperHalf(cidr: Cidr): NumberRange {
  const { first, last } = numberRange(cidr);
  return { first: first + (last - first + 1n) / 2n, last };
}

/**
 * Returns the addresses that no host can have: the network and broadcast address in IPv4, the subnet-router anycast
 * address in IPv6 (RFC 4291 §2.6.1).
 */
export function unassignable(cidr: Cidr): bigint[] {
  const { first, last } = numberRange(cidr);
  return cidr.family === 4 ? [first, last] : [first];
}

/** Returns the range that two prefixes have in common, if there is one. */
export function commonRange(a: Cidr, b: Cidr): NumberRange[] {
  const [outer, inner] =
    a.length <= b.length ? [numberRange(a), numberRange(b)] : [numberRange(b), numberRange(a)];
  return inner.first >= outer.first && inner.last <= outer.last ? [inner] : [];
}
