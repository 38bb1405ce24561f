/**
 * Distinguishes public addresses from those of private networks. `*` in the container label `weir.egress` allows every
 * DNS name, but only at public addresses. Otherwise a name that resolves to a private address would open the local
 * network to the container. A "selector" is a DNS name or pattern in a rule, and PUBLIC_NAMES is the one for that `*`.
 */
import { addressBytes, cidrContains, parseCidr } from '../../base/core/index.ts';
import { PUBLIC_NAMES } from './dns-name.ts';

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
const GLOBAL = parseCidr('2000::/3');
/** NAT64 gateways send these to the IPv4 address in their last bytes (RFC 6052). */
const TRANSLATED = parseCidr('64:ff9b::/96');

export function isPublicAddress(address: string): boolean {
  const real = finalAddress(address);
  return (
    (!real.includes(':') || cidrContains(GLOBAL, real)) &&
    !PRIVATE_RANGES.some((range) => cidrContains(range, real))
  );
}

/** Returns those selectors of a name that apply to one of its addresses. `*` in a label applies only to a public one. */
export function selectorsAt(address: string, selectors: readonly string[]): string[] {
  return selectors.filter((selector) => selector !== PUBLIC_NAMES || isPublicAddress(address));
}

/** Returns the IPv4 address inside a NAT64 address, and any other address unchanged. */
export function finalAddress(address: string): string {
  return cidrContains(TRANSLATED, address) ? addressBytes(address).subarray(12).join('.') : address;
}
