/**
 * The limits that let containers of one host exchange larger TCP segments (the setting `local-segments`). That is
 * faster, because the kernel handles fewer, larger buffers. Each buffer still passes the datapath's programs.
 *
 * The routes between containers get a larger MTU, so that TCP passes up to 512 KB to the kernel in one buffer (GSO). A
 * buffer may hold at most 44 packets. Towards other destinations a packet has 1,448 bytes, so a buffer stays below 64
 * KB, which every uplink can send without segmentation in software.
 *
 * Joining the sockets (sockmap) is no alternative: it breaks `splice`, `FIONREAD` and urgent data.
 */
import { isKernelAtLeast } from '../../../base/kernel/index.ts';
import type { GsoLimits } from '../../../base/kernel/index.ts';

/**
 * Limits of the container's end of a veth pair. The size is the largest that Linux accepts. The host's end has none, or the
 * host's stack would split each forwarded piece of 64 KB in software.
 */
export const LOCAL_GSO: GsoLimits = { size: 524_280, segments: 44 };
/**
 * MTU of the routes between containers, by family. A TCP packet has 16 KB of data then, so that the usual sizes of writes
 * leave no remainder. The interfaces keep the MTU for other destinations.
 */
export const LOCAL_MTU = { 4: 16_436, 6: 16_456 } as const;
/** MTU of the host's end, which drops larger packets. */
export const HOST_MTU = LOCAL_MTU[6];
/** The largest MTU that allows larger segments. Above it, 44 packets to other destinations would exceed 64 KB. */
export const MAX_MTU = 1500;
/** The first Linux release with a GSO limit for IPv4. */
const SINCE = '6.3';

/** Whether this kernel supports larger segments between containers. */
export function hasLocalSegments(): boolean {
  return isKernelAtLeast(SINCE);
}

/** Returns the additional settings for the veth pair of a container with this MTU. */
export function localSegments(mtu: number): { hostMtu?: number; gso?: GsoLimits } {
  return mtu > MAX_MTU ? {} : { hostMtu: HOST_MTU, gso: LOCAL_GSO };
}
