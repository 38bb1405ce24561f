/** Tells the addresses of the internet from those of private networks. */
import { addressBytes, cidrContains, parseCidr } from '../../base/core/index.ts';

/** Without 198.18.0.0/15 and the ranges for documentation: an upstream proxy's names get addresses there. */
const PRIVATE = [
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
    (!real.includes(':') || cidrContains(GLOBAL, real)) && !PRIVATE.some((range) => cidrContains(range, real))
  );
}

/** Returns the address to which packets are sent in the end. */
export function finalAddress(address: string): string {
  return cidrContains(TRANSLATED, address) ? addressBytes(address).subarray(12).join('.') : address;
}
