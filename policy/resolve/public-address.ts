/**
 * Distinguishes public addresses from those of private networks. `*` in the container label `weir.egress` allows every
 * DNS name, but only at public addresses. Otherwise a name that resolves to a private address would open the local
 * network to the container. A "selector" is a DNS name or pattern in a rule, and PUBLIC_NAMES is the one for that `*`.
 */
import {
  addressBytes,
  type Cidr,
  cidrContains,
  parseCidr,
  prefixAround,
  PrefixTable,
} from '../../base/core/index.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import { METADATA } from './metadata-addresses.ts';

/**
 * The private ranges. 198.18.0.0/15 and the documentation ranges are left out, because names get addresses from them
 * behind an upstream proxy.
 */
export const PRIVATE_RANGES = [
  ...[
    '0.0.0.0/8',
    '10.0.0.0/8',
    '100.64.0.0/10',
    '127.0.0.0/8',
    '169.254.0.0/16',
    '172.16.0.0/12',
    '192.0.0.0/24',
  ],
  ...['192.168.0.0/16', '224.0.0.0/3', '168.63.129.16/32', '2002::/16'],
].map(parseCidr);
export const GLOBAL = parseCidr('2000::/3');
export const SITE_PREFIX_LENGTH = 48;
/** NAT64 gateways send these to the IPv4 address in their last bytes (RFC 6052). */
export const TRANSLATED = parseCidr('64:ff9b::/96');

const PRIVATE = new PrefixTable(PRIVATE_RANGES.map(({ text }) => [text, true] as const));
/** The ranges that a DNS answer can never allow: this host, multicast, link-local addresses and cloud metadata services. */
const NEVER = [
  '0.0.0.0/8',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '224.0.0.0/3',
  '::/127',
  'fe80::/10',
  'ff00::/8',
  ...METADATA,
];

/** Returns a test of whether a DNS answer can allow an address. `inside` has the CIDRs and addresses of the cluster. */
export function externalTest(inside: readonly string[]): (address: string) => boolean {
  const excluded = new PrefixTable([...NEVER, ...inside].map((cidr) => [cidr, true] as const));
  return (address) => excluded.find(finalAddress(address)) === undefined;
}

export function isPublicAddress(address: string): boolean {
  const real = finalAddress(address);
  return (!real.includes(':') || cidrContains(GLOBAL, real)) && PRIVATE.find(real) === undefined;
}

/**
 * Returns the IPv6 ranges of the site of a host with these addresses. Its machines have global addresses, also in other
 * subnets than the host's, and a provider assigns a site up to a /48 (RFC 6177).
 */
export function siteRanges(hostAddresses: readonly string[]): Cidr[] {
  const global = hostAddresses.filter((address) => cidrContains(GLOBAL, address));
  const ranges = new Set(global.map((address) => prefixAround(address, SITE_PREFIX_LENGTH).text));
  return [...ranges].toSorted().map(parseCidr);
}

/** Whether an address is public, and not one of the site's own. */
export function isOnInternet(address: string, site: readonly Cidr[]): boolean {
  return isPublicAddress(address) && !site.some((range) => cidrContains(range, address));
}

/** Returns those selectors of a name that apply to one of its addresses. `*` in a label applies only on the internet. */
export function selectorsAt(
  address: string,
  selectors: readonly string[],
  site: readonly Cidr[] = [],
): string[] {
  return selectors.filter((selector) => selector !== PUBLIC_NAMES || isOnInternet(address, site));
}

/** Returns the IPv4 address inside a NAT64 address, and any other address unchanged. */
function finalAddress(address: string): string {
  return address.startsWith('64:') && cidrContains(TRANSLATED, address)
    ? addressBytes(address).subarray(12).join('.')
    : address;
}
