/**
 * A network that is created without `--subnet` needs a subnet that overlaps nothing else. These functions find one in a
 * larger range, given the address ranges that are `taken`. That range is usually the "cluster CIDR" (the setting
 * `cluster-cidr`, such as 10.210.0.0/16), which the parameter `cluster` stands for.
 */
import { addressBits, cidrSize, parseCidr } from '../base/core/index.ts';
import type { Cidr } from '../base/core/index.ts';
import { addressOf, numberRange } from './address-number.ts';
import type { NumberRange } from './address-number.ts';

/** A smaller subnet has a prefix that is this much longer, so an eighth of the size. See `freeSubnet`. */
const SMALLER_BITS = 3;
/** The host bits of the smallest subnet, which has room for a gateway and one container. */
const MIN_HOST_BITS = 2;

/**
 * Returns the lowest free subnet with the prefix `length` in the first three quarters of the cluster CIDR. If these are
 * full, returns the lowest smaller subnet. In a /16 there is space for 191 networks of /24 and 519 of /27. Undefined if
 * there is none.
 */
export function freeSubnet(cluster: Cidr, length: number, taken: readonly NumberRange[]): Cidr | undefined {
  const all = numberRange(cluster);
  const firstThreeQuarters = { first: all.first, last: all.last - cidrSize(cluster) / 4n };
  const smallerLength = Math.min(length + SMALLER_BITS, addressBits(cluster.family) - MIN_HOST_BITS);
  const sorted = inOrder(taken);
  return (
    lowestFree(firstThreeQuarters, { cluster, length }, sorted) ??
    lowestFree(all, { cluster, length: smallerLength }, sorted)
  );
}

/** Returns the lowest free subnet with exactly this prefix length; undefined if there is none. */
export function freeSubnetOfLength(
  cluster: Cidr,
  length: number,
  taken: readonly NumberRange[],
): Cidr | undefined {
  return lowestFree(numberRange(cluster), { cluster, length }, inOrder(taken));
}

/**
 * Returns the highest free subnet with this prefix length; undefined if there is none. It is for ranges that Docker's own
 * IPAM driver fills from their start.
 */
export function highestFreeSubnet(
  range: Cidr,
  length: number,
  taken: readonly NumberRange[],
): Cidr | undefined {
  const { first, last } = numberRange(range);
  const size = 1n << BigInt(addressBits(range.family) - length);
  let number = last + 1n - size;
  for (const other of taken.toSorted((a, b) => (a.last > b.last ? -1 : 1))) {
    if (other.last < number) break;
    if (other.first < number + size) number = (other.first / size - 1n) * size;
  }
  return number >= first ? parseCidr(`${addressOf(number)}/${length}`) : undefined;
}

function inOrder(ranges: readonly NumberRange[]): NumberRange[] {
  return ranges.toSorted((a, b) => (a.first < b.first ? -1 : 1));
}

/** Returns the lowest free subnet. `taken` must be sorted by first address. */
function lowestFree(
  { first, last }: NumberRange,
  { cluster, length }: { cluster: Cidr; length: number },
  taken: readonly NumberRange[],
): Cidr | undefined {
  const size = 1n << BigInt(addressBits(cluster.family) - length);
  let number = first;
  for (const range of taken) {
    if (range.first >= number + size) break;
    if (range.last >= number) number = (range.last / size + 1n) * size;
  }
  return number + size - 1n <= last ? parseCidr(`${addressOf(number)}/${length}`) : undefined;
}
