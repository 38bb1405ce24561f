/** Sets of nf_tables for the addresses and ports of rules. Pure functions. */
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

/** The name follows from the content, so a set never changes, and rules with equal sets share one. */
function intervalSet(kind: string, field: nft.Field, elements: Map<string, string>): NftSet {
  const hash = createHash('sha256')
    .update([...elements].join())
    .digest('hex');
  return { name: `${kind}-${hash.slice(0, 16)}`, key: [field], elements, hasIntervals: true };
}

/** A bound may be in ::ffff:0:0/96, which `addressFromNumber` writes as IPv4. */
function ipv6Text(number: bigint): string {
  const address = addressFromNumber(number);
  return address.includes(':') ? address : `::ffff:${address}`;
}

function parseInterval(text: string): Interval {
  const cidr = parseCidr(text);
  const start = addressNumber(cidr.address);
  return { start, end: start + cidrSize(cidr) };
}

function joined(intervals: readonly Interval[]): Interval[] {
  const result: Interval[] = [];
  for (const { start, end } of intervals.toSorted((a, b) => Number(a.start - b.start))) {
    const last = result.at(-1);
    if (last === undefined || start > last.end) result.push({ start, end });
    else if (end > last.end) last.end = end;
  }
  return result;
}

/** `holes` are inside `whole`. */
function without(whole: Interval, holes: readonly Interval[]): Interval[] {
  const sorted = joined(holes);
  return [whole.start, ...sorted.map(({ end }) => end)]
    .map((start, at) => ({ start, end: sorted[at]?.start ?? whole.end }))
    .filter(({ start, end }) => start < end);
}

/** Returns the elements as the command nft writes them: a gap at the start has one, and the end of all values has none. */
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
