/**
 * Keeps the map of `weir ui` usable when a long period has thousands of lines, by drawing only the most important ones.
 * A line ("wire") stands for the traffic between two boxes. `Folded` is the map after projects have been collapsed into
 * one box each (fold.ts).
 */
import type { Folded, Wire } from './fold.ts';

const MAX_WIRES = 250;

/** Whether a wire is denied, audited or failing. */
export function needsAttention({ standing, edges }: Wire): boolean {
  return standing === 'denied' || standing === 'audited' || edges.some(({ summary }) => summary.trouble);
}

/** Bytes count only by their number of digits, so that the order rarely changes. */
function wireRank(wire: Wire): number {
  if (needsAttention(wire)) return { denied: 300, audited: 200, allowed: 100, lifted: 100 }[wire.standing];
  if (wire.standing === 'lifted') return 50;
  const bytes = wire.edges.reduce(
    (sum, { summary: { totals } }) => sum + totals.sentBytes + totals.receivedBytes,
    0,
  );
  return String(bytes).length;
}

/** Sorts wires: denied and audited ones first, then failing ones, then former denials, then the busiest. */
export function byRank(wires: readonly Wire[]): Wire[] {
  const ranked = wires.map((wire) => ({ wire, rank: wireRank(wire) }));
  return ranked.sort((a, b) => b.rank - a.rank).map(({ wire }) => wire);
}

/** Limits the lines by their rank. Keeps the boxes of these lines, folded groups and running containers. */
export function thinOut(folded: Folded, running: ReadonlyMap<string, number>): Folded {
  if (folded.wires.length <= MAX_WIRES) return folded;
  const kept = new Set(byRank(folded.wires).slice(0, MAX_WIRES));
  const wires = folded.wires.filter((wire) => kept.has(wire));
  const ends = new Set(wires.flatMap(({ from, to }) => [from.id, to.id]));
  const boxes = folded.boxes.filter(
    ({ party: { id, kind } }) => kind === 'fold' || ends.has(id) || running.has(id),
  );
  return { boxes, wires };
}
