/**
 * Keeps the MTU of containers at or above 1280 bytes if they use IPv6. A container's MTU is usually that of the host's
 * interface minus the headers of the tunnel between hosts. That can be less, and Linux turns IPv6 off on such a device.
 */
import { IPV6_MTU } from '../../../base/core/index.ts';

/**
 * Returns `mtu`, raised to IPv6's minimum if one of these addresses or subnets is IPv6. If the tunnel cannot carry
 * packets of that size, the kernel fragments the tunnel's packets.
 */
export function usableMtu(mtu: number, addresses: readonly string[]): number {
  return addresses.some((address) => address.includes(':')) ? Math.max(mtu, IPV6_MTU) : mtu;
}
