/**
 * A floating address is a service's address that moves between hosts. A client's connection survives such a move only
 * if the new host chooses the same backend (container) for it as the old one, although they share no state.
 *
 * So each host builds the same table with Maglev's consistent hashing (Eisenbud et al., NSDI 2016). Each position of
 * the table, a "slot", has a backend, and the hash of a client selects a slot. Few slots change when a backend is added
 * or removed. The hosts may run different versions of weir, so the result of this algorithm must never change.
 */
import { createHash } from 'node:crypto';
import type { Target } from '../service/frontend.ts';

/**
 * A prime, so that each step size visits all slots.
 * @limit services | backends of one service port that is published on a floating address | Clients outside the cluster
 * are spread over at most this many backends. The other backends get none of these clients.
 */
export const MAGLEV_SLOTS = 1021;

/** A backend while the table is filled. The backends take turns, and each takes its most preferred free slot. */
interface Candidate {
  target: Target;
  /** The next slot in this backend's order of preference. */
  slot: number;
  step: number;
  /** Grows by the backend's weight in each round. The backend takes a slot whenever this reaches the largest weight. */
  credit: number;
}

function targetName({ address, port }: Target): string {
  return `${address} ${port}`;
}

function toCandidate(target: Target): Candidate {
  const hash = createHash('sha256').update(targetName(target)).digest();
  const step = (hash.readUInt32BE(4) % (MAGLEV_SLOTS - 1)) + 1;
  return { target, slot: hash.readUInt32BE(0) % MAGLEV_SLOTS, step, credit: 0 };
}

/** Returns the backend of each slot, whatever the order of `targets`. Their weights are positive. */
export function maglevTable(targets: readonly Target[]): Target[] {
  const candidates = targets.toSorted((a, b) => (targetName(a) < targetName(b) ? -1 : 1)).map(toCandidate);
  const heaviest = Math.max(...targets.map(({ weight }) => weight));
  const slots = new Map<number, Target>();
  while (candidates.length > 0 && slots.size < MAGLEV_SLOTS)
    for (const candidate of candidates) {
      candidate.credit += candidate.target.weight;
      if (candidate.credit < heaviest || slots.size === MAGLEV_SLOTS) continue;
      candidate.credit -= heaviest;
      while (slots.has(candidate.slot)) candidate.slot = (candidate.slot + candidate.step) % MAGLEV_SLOTS;
      slots.set(candidate.slot, candidate.target);
    }
  return [...slots].toSorted(([a], [b]) => a - b).map(([, target]) => target);
}
