/**
 * `weir policy trace` and `weir policy import --dry-run` need the host firewall's verdict for a whole range of clients,
 * but the firewall decides on single addresses. So this file picks one address that stands for the range. Rules treat
 * all addresses alike that lie in the same CIDRs, so any address outside the rules' smaller CIDRs will do. For example,
 * if a rule names 10.0.0.0/24, the sample for 10.0.0.0/8 is 10.0.1.0.
 */
import {
  addressFromNumber,
  addressNumber,
  type Cidr,
  cidrContains,
  cidrSize,
  parseCidr,
} from '../../../base/core/index.ts';
import type { HostPolicy } from '../../../policy/index.ts';

/** Returns the CIDRs of the rules, also those after `except`. */
export function policyCidrs(...policies: HostPolicy[]): Cidr[] {
  const ranges = policies.flatMap(({ entries }) => entries.flatMap((entry) => entry.ranges ?? []));
  return [...new Set(ranges.flatMap(({ cidr, except }) => [cidr, ...except]))].map((text) => parseCidr(text));
}

/** Returns an address of `range` that is in no smaller one of `cidrs`; undefined if these fill it. */
export function sampleAddress(range: Cidr, cidrs: readonly Cidr[]): string | undefined {
  const holes = cidrs
    .filter((cidr) => cidr.length > range.length && cidrContains(range, cidr))
    .map((cidr) => ({ start: addressNumber(cidr.address), size: cidrSize(cidr) }))
    .toSorted((a, b) => Number(a.start - b.start));
  const first = addressNumber(range.address);
  let sample = first;
  for (const { start, size } of holes) if (start <= sample && sample < start + size) sample = start + size;
  return sample < first + cidrSize(range) ? addressFromNumber(sample) : undefined;
}
