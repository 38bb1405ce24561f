/**
 * The addresses of the entity `internet`: all public ones, except the site's own. A site's machines have public IPv6
 * addresses, whose prefixes differ between hosts and change. So a rule has only the word, and each host compiles it with
 * the prefixes that it knows now.
 */
import { type Cidr, cidrContains, parseCidr, prefixAround } from '../../base/core/index.ts';
import type { CidrRange } from '../rule.ts';
import type { Verdict } from './entry.ts';
import { GLOBAL, PRIVATE_RANGES, SITE_PREFIX_LENGTH, TRANSLATED } from './public-address.ts';

const IPV4 = parseCidr('0.0.0.0/0');
/** No site has a shorter prefix. A route that has one is a part of a VPN's default route. */
const SHORTEST_PREFIX = 16;

/** The IPv6 prefixes of a site as sorted CIDRs. It is empty if they are not known. */
export type Site = readonly string[];

/** Returns the site that has these addresses and subnets: the /48 around each global one, or a larger subnet itself. */
export function siteOf(prefixes: readonly string[]): Site {
  const around = prefixes
    .map((text) => parseCidr(text))
    .filter((cidr) => cidrContains(GLOBAL, cidr) && cidr.length >= SHORTEST_PREFIX)
    .map(({ address, length }) => prefixAround(address, Math.min(length, SITE_PREFIX_LENGTH)).text);
  return [...new Set(around)].toSorted();
}

/**
 * Returns the ranges of `internet`. Both verdicts fail closed: an allow has no IPv6 while the site is not known, and a
 * denial has the site too, because strangers may have a part of its /48.
 */
export function internetRanges(verdict: Verdict, site: Site): CidrRange[] {
  if (verdict === 'deny') return [IPV4, GLOBAL, TRANSLATED].map((range) => publicPart(range));
  return [publicPart(IPV4), ...(site.length === 0 ? [] : [publicPart(GLOBAL, site)])];
}

function publicPart(range: Cidr, site: Site = []): CidrRange {
  const inside = PRIVATE_RANGES.filter((each) => cidrContains(range, each));
  return { cidr: range.text, except: [...inside.map(({ text }) => text), ...site] };
}

/** Whether allowing `internet` allows an address. */
export function internetHas(address: string, site: Site): boolean {
  const contains = (cidr: string): boolean => cidrContains(parseCidr(cidr), address);
  return internetRanges('allow', site).some(
    ({ cidr, except = [] }) => contains(cidr) && !except.some(contains),
  );
}
