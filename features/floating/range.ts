/**
 * Parses and validates the arguments of `weir floating add`, and has the arithmetic on spans of addresses. For example,
 * `weir floating add lan 192.168.1.240-249` creates the "range" `lan`: a pool of floating addresses, which belong to
 * services and move to another host when one fails. A range's `announce` method is how the network learns which host
 * has an address: by ARP or NDP, from a routing daemon (`route`), or through the user's program (`hook`).
 */
import {
  addressFromNumber,
  addressNumber,
  ipFamily,
  lastAddress,
  parseCidr,
  tryAddress,
  UserError,
} from '../../base/core/index.ts';
import type { api, Cidr } from '../../base/core/index.ts';
import { RANGE_NAME } from '../../network/service/index.ts';

/** Addresses from `first` to `last`, inclusive. */
export interface Span {
  first: string;
  last: string;
}

/** A named range of floating addresses. If `hosts` is empty, every host may hold its addresses. */
export type Range = api.FloatingRange;

const METHODS = ['arp', 'route', 'hook'] as const;
/**
 * The size is limited, because each address of a new range is probed with ARP or NDP.
 * @limit services | floating addresses in one range with `--announce arp` | `weir floating add` refuses the range
 * (FLOATING_INVALID). Add several smaller ranges.
 */
const MAX_ARP_ADDRESSES = 256;
/** The addresses that no range may contain, by the word for them in the error. */
const SPECIAL = Object.entries({
  reserved: ['0.0.0.0/8', '240.0.0.0/4', '::/8'],
  loopback: ['127.0.0.0/8'],
  'link-local': ['169.254.0.0/16', 'fe80::/10'],
  multicast: ['224.0.0.0/4', 'ff00::/8'],
});

/**
 * @error FLOATING_INVALID `weir floating add` refuses the range. Its name, addresses or options are not valid, its
 * addresses are already in use in the network, or no host could announce them. The message says which; see [the
 * conditions for a range](floating.md#ranges).
 */
export function invalid(message: string, hint: string): UserError {
  return new UserError('FLOATING_INVALID', message, { hint });
}

/** Parses the arguments of `weir floating add`. Throws UserError FLOATING_INVALID or BAD_CIDR. */
export function parseRange(name: string, spec: api.FloatingRangeSpec): Range {
  if (!RANGE_NAME.test(name))
    throw invalid(
      `${quoted(name)} is not a name for a range`,
      'use up to 63 lower-case letters, digits and hyphens, with a letter first, as in lan',
    );
  const announce = METHODS.find((method) => method === (spec.announce ?? 'arp'));
  if (announce === undefined)
    throw invalid(`--announce: ${quoted(spec.announce ?? '')} is not a method`, `use ${METHODS.join(', ')}`);
  const span = parseSpan(spec.addresses.trim());
  const [kind] =
    SPECIAL.find(([, cidrs]) => cidrs.some((cidr) => overlaps(span, cidrSpan(parseCidr(cidr))))) ?? [];
  if (kind !== undefined)
    throw invalid(
      `${spanText(span)} contains ${kind} addresses`,
      'use addresses that clients can connect to',
    );
  if (announce === 'arp' && spanSize(span) > MAX_ARP_ADDRESSES)
    throw invalid(
      `${spanText(span)} has ${spanSize(span)} addresses`,
      `a range for ARP or NDP can have at most ${MAX_ARP_ADDRESSES}`,
    );
  return { name, ...span, announce, hosts: [...new Set(spec.hosts)].toSorted() };
}

/** Parses "FIRST-LAST", a CIDR or an address. For IPv4, LAST may be the last number only. */
function parseSpan(text: string): Span {
  if (text.includes('/') && !text.includes('-')) return cidrSpan(parseCidr(text));
  const [from = '', to = from, ...more] = text.split('-').map((part) => part.trim());
  const first = tryAddress(from);
  const isShort = /^\d{1,3}$/.test(to) && ipFamily(from) === 4;
  const last = tryAddress(isShort ? from.replace(/\d+$/, to) : to);
  if (first === undefined || last === undefined || more.length > 0)
    throw invalid(
      `${quoted(text)} is not a range of addresses`,
      'write 192.168.1.240-192.168.1.249, a CIDR or one address',
    );
  if (ipFamily(first) !== ipFamily(last))
    throw invalid(`${quoted(text)} mixes IPv4 and IPv6`, 'add one range for each family');
  if (addressNumber(first) > addressNumber(last))
    throw invalid(`${quoted(text)} ends before it begins`, `write ${last}-${first}`);
  return { first, last };
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, 100));
}

export function cidrSpan(cidr: Cidr): Span {
  return { first: cidr.address, last: lastAddress(cidr) };
}

/** Returns the address that is `count` above another one. */
export function after(address: string, count: bigint): string {
  return addressFromNumber(addressNumber(address) + count);
}

export function spanSize({ first, last }: Span): bigint {
  return addressNumber(last) - addressNumber(first) + 1n;
}

export function overlaps(a: Span, b: Span): boolean {
  if (ipFamily(a.first) !== ipFamily(b.first)) return false;
  return addressNumber(a.first) <= addressNumber(b.last) && addressNumber(b.first) <= addressNumber(a.last);
}

export function contains(span: Span, address: string): boolean {
  return overlaps(span, { first: address, last: address });
}

/** Returns the addresses in ascending order. There may be billions. */
export function* spanAddresses(span: Span): Generator<string> {
  for (let at = 0n, size = spanSize(span); at < size; at++) yield after(span.first, at);
}

export function byAddress(a: string, b: string): number {
  return Math.sign(Number(addressNumber(a) - addressNumber(b)));
}

export function spanText({ first, last }: Span): string {
  return first === last ? first : `${first}-${last}`;
}

/** Whether two ranges have the same addresses and method. Their hosts may differ. */
export function isSameRange(a: Range, b: Range): boolean {
  return a.first === b.first && a.last === b.last && a.announce === b.announce;
}

/** Whether a value from a store or from another host is a range. */
export function isRange(value: unknown): value is Range {
  const { name, first, last, announce, hosts }: Partial<Range> = value ?? {};
  const isAddress = (text: unknown): boolean => typeof text === 'string' && tryAddress(text) === text;
  const isMethod = METHODS.some((method) => method === announce);
  return typeof name === 'string' && isAddress(first) && isAddress(last) && isMethod && Array.isArray(hosts);
}
