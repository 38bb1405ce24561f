/**
 * Finds which CIDRs of the policy lie inside which others. The datapath gives an address only the identity (number) of
 * the narrowest CIDR around it. So if one rule names 10.0.0.0/8 and another 10.1.0.0/16, the first rule needs policy
 * map entries for both, or it would not apply to 10.1.2.3.
 */
import { type Cidr, addressBytes } from '../../base/core/index.ts';

interface Range {
  cidr: Cidr;
  first: bigint;
  last: bigint;
}

/** Returns for each CIDR the CIDRs of the list inside it, including itself. */
export function nestedRanges(cidrs: readonly Cidr[]): Map<string, string[]> {
  const nested = new Map<string, string[]>();
  // Sorted by start and prefix length, each range follows its enclosing ranges, so a stack holds them.
  const enclosing: Range[] = [];
  for (const range of cidrs.map(cidrBounds).toSorted(byStart)) {
    while (enclosing.length > 0 && !isWithin(range, enclosing.at(-1))) enclosing.pop();
    enclosing.push(range);
    nested.set(range.cidr.text, []);
    for (const outer of enclosing) nested.get(outer.cidr.text)?.push(range.cidr.text);
  }
  return nested;
}

function cidrBounds(cidr: Cidr): Range {
  const first = BigInt(`0x${addressBytes(cidr.address).toString('hex')}`);
  const bits = (cidr.family === 4 ? 32 : 128) - cidr.length;
  return { cidr, first, last: first + (1n << BigInt(bits)) - 1n };
}

function byStart(a: Range, b: Range): number {
  if (a.cidr.family !== b.cidr.family) return a.cidr.family - b.cidr.family;
  if (a.first !== b.first) return a.first < b.first ? -1 : 1;
  return a.cidr.length - b.cidr.length;
}

function isWithin(inner: Range, outer: Range | undefined): boolean {
  return outer !== undefined && outer.cidr.family === inner.cidr.family && inner.last <= outer.last;
}
