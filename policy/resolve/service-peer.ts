/**
 * Gives the name and each address of a service a peer in the policy map, so that `weir.egress-deny` can deny connections
 * to the service's address, whatever its backends are.
 *
 * The peer is a hash. So the entries for `git:2222` need no knowledge of services, and hold from the first packet of a
 * service `git` that is created later. The entry of a service's address in the ipcache has both its peers
 * (bpf/lib/policy/frontends.h). Such peers only have denials, so two texts with the same hash can only deny too much.
 */

/** Bits 31 and 24 are set together in no identity. Bit 25 is set in all classes of peers, such as PEER_NETWORK. */
const MARK = 0x8100_0000;
const HASH_BITS = 0x7cff_ffff;
/** The constants of the hash FNV-1a with 32 bits. */
const [FNV_OFFSET, FNV_PRIME] = [0x811c_9dc5, 0x100_0193];

/** Returns the peer for the name of a service, or for an address in its usual form. */
export function servicePeer(text: string): number {
  let hash = FNV_OFFSET;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), FNV_PRIME);
  return ((hash & HASH_BITS) | MARK) >>> 0;
}

export function isServicePeer(peer: number): boolean {
  return (peer & ~HASH_BITS) >>> 0 === MARK;
}
