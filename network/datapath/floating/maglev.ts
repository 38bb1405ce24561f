/**
 * A client's connection survives the move of a floating address only if the new host chooses the same backend for it as
 * the old one, although they share no state.
 *
 * So each host builds the same table with Maglev's consistent hashing (Eisenbud et al., NSDI 2016). Each position of
 * the table has a backend, and the hash of a client selects a position. Few positions change when a backend is added
 * or removed. The hosts may run different versions of weir, so the result of this algorithm must never change.
 */
import { createHash } from 'node:crypto';
import { targetName } from '../service/backend-numbers.ts';
import type { Target } from '../service/frontend.ts';

/**
 * A prime, so that each step size visits all positions.
 * @limit services | backends of one service port that is published on a floating address | Clients outside the cluster
 * are spread over at most this many backends. The other backends get none of these clients.
 */
export const MAGLEV_SIZE = 1021;

/** A backend while the table is filled. The backends take turns, and each takes its most preferred free position. */
interface Candidate {
  target: Target;
  /** The next position in this backend's order of preference. */
  position: number;
  step: number;
  /**
   * Grows by the backend's weight in each round. The backend takes a position whenever this reaches the largest weight.
   */
  credit: number;
}

function toCandidate(target: Target): Candidate {
  const hash = createHash('sha256').update(targetName(target)).digest();
  const step = (hash.readUInt32BE(4) % (MAGLEV_SIZE - 1)) + 1;
  return { target, position: hash.readUInt32BE(0) % MAGLEV_SIZE, step, credit: 0 };
}

/** Returns the backend of each position, whatever the order of `targets`. Their weights are positive. */
export function maglevTable(targets: readonly Target[]): Target[] {
  const candidates = targets.toSorted((a, b) => (targetName(a) < targetName(b) ? -1 : 1)).map(toCandidate);
  const heaviest = Math.max(...targets.map(({ weight }) => weight));
  const table = new Map<number, Target>();
  while (candidates.length > 0 && table.size < MAGLEV_SIZE)
    for (const candidate of candidates) {
      candidate.credit += candidate.target.weight;
      if (candidate.credit < heaviest || table.size === MAGLEV_SIZE) continue;
      candidate.credit -= heaviest;
      while (table.has(candidate.position))
        candidate.position = (candidate.position + candidate.step) % MAGLEV_SIZE;
      table.set(candidate.position, candidate.target);
    }
  return [...table].toSorted(([a], [b]) => a - b).map(([, target]) => target);
}
