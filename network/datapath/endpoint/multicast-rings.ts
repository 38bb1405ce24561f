/**
 * Lets broadcasts and multicasts reach all containers of a network on this host, although weir has no bridge to flood
 * them. The containers' interfaces on each network (its endpoints) are linked into a ring, along which the BPF programs
 * copy such a packet. Each member stores the interface index of the next one: with the indexes 5, 8 and 9, the ring is
 * 5 → 8 → 9 → 5.
 *
 * This file keeps the rings in memory, and tells table.ts which members' map entries it must write again.
 */
import type { Maps } from '../../../bpf/index.ts';

export interface Member {
  /** Docker's network id. An endpoint without one joins no ring, and gets no broadcasts. */
  networkId?: string | undefined;
  ifindex: number;
}

/** Returns the number of members whose interface index is below `ifindex`, by binary search. */
function countBelow(ring: readonly Member[], ifindex: number): number {
  let [low, high] = [0, ring.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (ring[middle]!.ifindex < ifindex) low = middle + 1;
    else high = middle;
  }
  return low;
}

function positionOf(ring: readonly Member[], member: Member): number {
  return ring.indexOf(member, countBelow(ring, member.ifindex));
}

export class MulticastRings<M extends Member> {
  readonly #rings = new Map<string, M[]>();

  /** Adds a member. Returns the members whose next one has changed. Idempotent. */
  add(member: M): M[] {
    const { networkId, ifindex } = member;
    if (networkId === undefined) return [];
    const ring = this.#rings.get(networkId) ?? [];
    if (positionOf(ring, member) !== -1) return [];
    const index = countBelow(ring, ifindex + 1);
    ring.splice(index, 0, member);
    this.#rings.set(networkId, ring);
    return [...new Set([member, ring.at(index - 1)!])];
  }

  /** Removes a member. Returns the members whose next one has changed. Idempotent. */
  remove(member: M): M[] {
    const { networkId = '' } = member;
    const ring = this.#rings.get(networkId) ?? [];
    const index = positionOf(ring, member);
    if (index === -1) return [];
    ring.splice(index, 1);
    if (ring.length === 0) this.#rings.delete(networkId);
    return ring.slice(index - 1).slice(0, 1);
  }

  /** The first member of each network. */
  get firsts(): M[] {
    return Array.from(this.#rings.values(), ([first]) => first!);
  }

  /** Returns the device of the next member; 0 if this is not a member. */
  next(member: M): number {
    const ring = this.#rings.get(member.networkId ?? '') ?? [];
    const index = positionOf(ring, member);
    return index === -1 ? 0 : ring[(index + 1) % ring.length]!.ifindex;
  }
}

/**
 * Writes the first member of each ring, where the programs start to copy the host's own datagrams. Each ring is stored
 * under its gateway addresses, and under its position (`::`, `::1`, …), by which the programs visit all rings.
 */
export function writeRings(
  map: Maps['rings'],
  firsts: readonly { ifindex: number; gateways: readonly string[] }[],
): void {
  const numbered = (at: number): string => (at === 0 ? '::' : `::${at.toString(16)}`);
  map.replace(
    firsts.flatMap(({ ifindex, gateways }, at) =>
      [numbered(at), ...gateways].map((key): [string, number] => [key, ifindex]),
    ),
  );
}
