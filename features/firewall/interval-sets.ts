/**
 * Converts the CIDRs and port ranges in the host firewall's rules to interval sets of nf_tables, so that one lookup in
 * the kernel matches them all. Pure functions. nf_tables stores an interval as two elements: its first value, and an
 * end marker at the first value after it. So the ports 80 to 89 become "80" and an end marker at "90".
 */
import { createHash } from 'node:crypto';
import { addressBits, addressFromNumber, addressNumber, cidrSize, parseCidr } from '../../base/core/index.ts';
import type { Family } from '../../base/core/index.ts';
import { INTERVAL_END, nft } from '../../base/kernel/index.ts';
import type { NftSet } from '../../base/kernel/index.ts';
import type { HostEntry } from '../../policy/index.ts';

/** `end` is the first value after the interval. */
interface Interval {
  start: bigint;
  end: bigint;
}

/** The number of the lowest address. IPv4 does not start at 0, because its addresses are numbered as ::ffff:a.b.c.d. */
const FIRST_ADDRESS = { 4: addressNumber('0.0.0.0'), 6: 0n } as const;

/** Returns the set of the source addresses of a family; undefined if the ranges have none. */
export function sourceSet(family: Family, ranges: NonNullable<HostEntry['ranges']>): NftSet | undefined {
  const intervals = ranges
    .filter(({ cidr }) => parseCidr(cidr).family === family)
    .flatMap(({ cidr, except }) => without(parseInterval(cidr), except.map(parseInterval)));
  if (intervals.length === 0) return undefined;
  const start = FIRST_ADDRESS[family];
  const all = { start, end: start + (1n << BigInt(addressBits(family))) };
  const textOf = family === 4 ? addressFromNumber : ipv6Text;
  return intervalSet('sources', nft.SOURCE[family], intervalBounds(intervals, all, textOf));
}

export function portSet(ranges: readonly nft.PortRange[]): NftSet {
  const intervals = ranges.map(({ first, last }) => ({ start: BigInt(first), end: BigInt(last + 1) }));
  return intervalSet('ports', nft.PORT, intervalBounds(intervals, { start: 0n, end: 65_536n }, String));
}

/** Returns a set that is named after a hash of its content. So a set never changes, and rules with equal sets share one. */
function intervalSet(kind: string, field: nft.Field, elements: Map<string, string>): NftSet {
  const hash = createHash('sha256')
    .update([...elements].join())
    .digest('hex');
  return { name: `${kind}-${hash.slice(0, 16)}`, key: [field], elements, hasIntervals: true };
}

/** Formats a bound as IPv6. It may be in ::ffff:0:0/96, which `addressFromNumber` would format as IPv4. */
function ipv6Text(number: bigint): string {
  const address = addressFromNumber(number);
  return address.includes(':') ? address : `::ffff:${address}`;
}

function parseInterval(text: string): Interval {
  const cidr = parseCidr(text);
  const start = addressNumber(cidr.address);
  return { start, end: start + cidrSize(cidr) };
}

/** Returns the intervals sorted, with overlapping and adjacent ones merged. */
function joined(intervals: readonly Interval[]): Interval[] {
  const result: Interval[] = [];
  for (const { start, end } of intervals.toSorted((a, b) => Number(a.start - b.start))) {
    const last = result.at(-1);
    if (last === undefined || start > last.end) result.push({ start, end });
    else if (end > last.end) last.end = end;
  }
  return result;
}

/** Returns the parts of `whole` that remain without `holes`, which must be inside it. */
function without(whole: Interval, holes: readonly Interval[]): Interval[] {
  const sorted = joined(holes);
  return [whole.start, ...sorted.map(({ end }) => end)]
    .map((start, at) => ({ start, end: sorted[at]?.start ?? whole.end }))
    .filter(({ start, end }) => start < end);
}

/**
 * Returns the set's elements as the nft command writes them. A gap before the first interval starts with an end marker,
 * and an interval that reaches the highest value has none.
 */
function intervalBounds(
  intervals: readonly Interval[],
  all: Interval,
  textOf: (value: bigint) => string,
): Map<string, string> {
  const bounds = new Map([[textOf(all.start), INTERVAL_END]]);
  for (const { start, end } of joined(intervals)) {
    bounds.set(textOf(start), '');
    if (end < all.end) bounds.set(textOf(end), INTERVAL_END);
  }
  return bounds;
}
