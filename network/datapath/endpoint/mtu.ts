/** The lower limit for the MTU of containers. */
import { IPV6_MTU } from '../../../base/core/index.ts';

/**
 * Returns the MTU for an interface or a route with these addresses or subnets. IPv6 needs a minimum, also if the tunnel
 * has less: the kernel then fragments the packets of the tunnel.
 */
export function usableMtu(mtu: number, addresses: readonly string[]): number {
  return addresses.some((address) => address.includes(':')) ? Math.max(mtu, IPV6_MTU) : mtu;
}
