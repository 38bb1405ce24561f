/**
 * Lets the backends of a load-balanced service get connections in proportion to their weights. The BPF programs and the
 * nftables rules just select a position in a list by the hash of a new connection. This file builds that
 * list, in which a backend with twice the weight appears twice as often: A with 20 and B with 10 give A, B, A.
 */

/** A service has at most this number of positions, plus one per backend. */
const MAX_POSITIONS = 1024;

/**
 * Returns each item as often as its weight, divided by the greatest common divisor of all weights. With very different
 * weights of many items, the shares are approximate; each item has at least one position.
 */
export function spreadByWeight<T extends { weight: number }>(items: readonly T[]): T[] {
  const total = items.reduce((sum, { weight }) => sum + weight, 0);
  const divisor = Math.max(
    items.reduce((result, { weight }) => gcd(weight, result), 0),
    total / MAX_POSITIONS,
  );
  const places = items.flatMap((item) => {
    const length = Math.max(1, Math.round(item.weight / divisor));
    return Array.from({ length }, (_, at) => ({ item, position: (at + 0.5) / length }));
  });
  // The items are interleaved, so that neighbouring positions tend to have different backends. The datapath tries the
  // next positions if the selected backend already has a connection from the same address and port of the client, such
  // as a direct one (`balance_choose` in bpf/lib/service/balance.h).
  return places.toSorted((a, b) => a.position - b.position).map(({ item }) => item);
}

function gcd(a: number, b: number): number {
  return b === 0 ? a : gcd(b, a % b);
}
