/**
 * Finds the addresses beside its own at which the host's UDP sockets receive. A container that may reach the world must not
 * reach the host by them (bpf/lib/target.h, bpf/lib/bridge/link.h).
 */
import { addressBits, lastAddress, prefixAround } from '../../../base/core/index.ts';
import { type InterfaceAddress, isKernelAtLeast } from '../../../base/kernel/index.ts';

/** Returns the broadcast addresses of the IPv4 subnets, and the routers' anycast addresses of the IPv6 subnets. */
export function broadcastAddresses(addresses: readonly InterfaceAddress[]): string[] {
  const inSubnets = addresses.filter(({ family, length }) => length < addressBits(family) - 1);
  const found = inSubnets.flatMap(({ address, peer = address, family, length }) => {
    if (family === 6) return [prefixAround(address, length).address];
    const subnet = prefixAround(peer, length);
    const last = lastAddress(subnet);
    return isKernelAtLeast('5.14') ? [last] : [subnet.address, last];
  });
  return [...new Set([...found, ...addresses.flatMap(({ broadcast }) => broadcast ?? [])])];
}
