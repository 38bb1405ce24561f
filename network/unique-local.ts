/**
 * Derives private IPv6 addresses (unique local addresses, fd00::/8) from hashes, so that they need no configuration and
 * no stored state. One is the default of the setting `cluster-cidr6`. The other is the source address with which a host
 * itself connects to containers on other hosts.
 */
import { createHash } from 'node:crypto';
import { addressFromBytes } from '../base/core/index.ts';

const UNIQUE_LOCAL = 0xfd;
const GLOBAL_ID_BYTES = 5;
const ADDRESS_BYTES = 16;

/**
 * Returns a /48 of fd00::/8 (RFC 4193) whose global ID is a hash of the cluster's name. It is the same on every host of
 * the cluster and after a loss of state.
 */
export function uniqueLocalPrefix(clusterName: string): string {
  const digest = createHash('sha256').update(`weir cluster ${clusterName}`).digest();
  const prefix = Buffer.alloc(16);
  prefix[0] = UNIQUE_LOCAL;
  digest.copy(prefix, 1, 0, GLOBAL_ID_BYTES);
  return `${addressFromBytes(prefix)}/48`;
}

/**
 * Returns the source address of the IPv6 packets that a host itself sends through the tunnel to containers on other
 * hosts. Without such an address, it cannot send any. The address is the byte `fd` followed by a hash of the host's
 * unique ID, so it is unrelated to the cluster's prefix.
 */
export function uniqueLocalAddress(hostId: string): string {
  const digest = createHash('sha256').update(`weir host ${hostId}`).digest();
  digest[0] = UNIQUE_LOCAL;
  return addressFromBytes(digest.subarray(0, ADDRESS_BYTES));
}
