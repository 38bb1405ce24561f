/** Generates MAC addresses for containers without `--mac-address`. */
import { addressBytes } from '../base/index.ts';

/**
 * Returns a locally administered unicast MAC address with the last four bytes of an IP address. A container that keeps
 * its IP address also keeps its MAC address, so neighbour caches stay valid.
 */
export function macOfAddress(address: string): string {
  const bytes = [...addressBytes(address).subarray(12)].map((byte) => byte.toString(16).padStart(2, '0'));
  return ['02', '77', ...bytes].join(':');
}
