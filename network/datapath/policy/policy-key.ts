/**
 * Builds the keys of the two BPF maps that hold the policy: the policy map, which allows or denies a connection, and
 * the request map, which names its L7 rules. Both have the same key:
 * - `generation`: the version of the policy. During a change a map has two versions, of which one is in force (map.ts).
 * - `subject`: the identity to which the rule applies.
 * - `peer`: the identity at the other end of the connection.
 * - The direction, the protocol and the port.
 */
import { PolicyDirection, type PolicyKey } from '../../../bpf/index.ts';
import type { PolicyEntry } from '../../../policy/index.ts';

type Key = Pick<PolicyEntry, 'direction' | 'peer' | 'protocol' | 'port' | 'portBits'>;

const DIRECTION = { ingress: PolicyDirection.DIRECTION_INGRESS, egress: PolicyDirection.DIRECTION_EGRESS };
/** Bits of struct policy_key between prefix_length and protocol: generation, subject, peer and direction. */
const FIXED_BITS = 104;
const PROTOCOL_BITS = 8;

/** Each map must have space for the old and the new generation. */
export const GENERATIONS = 2;

/**
 * The maps match by longest prefix: protocol 0 stands for all protocols, and `portBits` is the number of leading bits
 * of the port that must match.
 */
export function toMapKey(generation: number, subject: number, entry: Key): PolicyKey {
  const { peer, protocol, port, portBits } = entry;
  const prefixLength = protocol === 0 ? FIXED_BITS : FIXED_BITS + PROTOCOL_BITS + portBits;
  return { prefixLength, generation, subject, peer, direction: DIRECTION[entry.direction], protocol, port };
}

/** Reverses `toMapKey`, for a key with a protocol. */
export function fromMapKey({ direction, peer, port, prefixLength }: PolicyKey): Omit<Key, 'protocol'> {
  const portBits = prefixLength - FIXED_BITS - PROTOCOL_BITS;
  return { direction: direction === DIRECTION.ingress ? 'ingress' : 'egress', peer, port, portBits };
}
