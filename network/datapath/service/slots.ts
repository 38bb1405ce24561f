/** Distributes the slots of a service over its backends by weight. */

/** A service has at most this number of slots, plus one per backend. */
const MAX_SLOTS = 1024;

/**
 * Returns each item as often as its weight, divided by the greatest common divisor of all weights. With very different
 * weights of many items, the shares are approximate; each item has at least one slot.
 */
export function spreadByWeight<T extends { weight: number }>(items: readonly T[]): T[] {
  const total = items.reduce((sum, { weight }) => sum + weight, 0);
  const divisor = Math.max(
    items.reduce((result, { weight }) => gcd(weight, result), 0),
    total / MAX_SLOTS,
  );
  const places = items.flatMap((item) => {
    const length = Math.max(1, Math.round(item.weight / divisor));
    return Array.from({ length }, (_, at) => ({ item, position: (at + 0.5) / length }));
  });
  // neighbouring slots belong to different items, because the datapath tries neighbours
  return places.toSorted((a, b) => a.position - b.position).map(({ item }) => item);
}

function gcd(a: number, b: number): number {
  return b === 0 ? a : gcd(b, a % b);
}
