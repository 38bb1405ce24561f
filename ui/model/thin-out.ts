/**
 * Keeps the map of `weir ui` usable when a long period has thousands of lines, by drawing only the most important ones.
 * A line ("wire") stands for the traffic between two boxes ("parties"). `Folded` is the map after large projects have
 * been collapsed into one box each (fold.ts).
 */
import type { Folded, Wire } from './fold.ts';

const MAX_WIRES = 250;

/** Ranks a line for `thinOut`. Bytes count only by their number of digits, so that the selection rarely changes. */
function wireRank({ outcome, edges }: Wire): number {
  if (outcome !== 'allowed') return 200;
  if (edges.some(({ summary }) => summary.trouble)) return 100;
  const bytes = edges.reduce(
    (sum, { summary: { totals } }) => sum + totals.sentBytes + totals.receivedBytes,
    0,
  );
  return String(bytes).length;
}

/**
 * Limits the lines. Denied and audited ones come first, then failing ones, then the busiest. Keeps the boxes of these
 * lines, folded groups and running containers.
 */
export function thinOut(folded: Folded, running: ReadonlyMap<string, number>): Folded {
  if (folded.wires.length <= MAX_WIRES) return folded;
  const ranked = folded.wires.map((wire) => ({ wire, rank: wireRank(wire) })).sort((a, b) => b.rank - a.rank);
  const kept = new Set(ranked.slice(0, MAX_WIRES).map(({ wire }) => wire));
  const wires = folded.wires.filter((wire) => kept.has(wire));
  const ends = new Set(wires.flatMap(({ from, to }) => [from.id, to.id]));
  const parties = folded.parties.filter(({ id, kind }) => kind === 'fold' || ends.has(id) || running.has(id));
  return { ...folded, parties, wires };
}
