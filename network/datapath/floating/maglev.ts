/**
 * Maglev's consistent hashing (Eisenbud et al., NSDI 2016). Hosts of different versions share a floating address, so the
 * result must never change.
 *
 * It assigns the slots of a table to backends, and the hash of a client selects a slot. So all hosts choose the same
 * backend for a client, and few clients move when a backend is added or removed.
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
interface Player {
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

function toPlayer(target: Target): Player {
  const hash = createHash('sha256').update(targetName(target)).digest();
  const step = (hash.readUInt32BE(4) % (MAGLEV_SLOTS - 1)) + 1;
  return { target, slot: hash.readUInt32BE(0) % MAGLEV_SLOTS, step, credit: 0 };
}

/** Returns the backend of each slot, whatever the order of `targets`. Their weights are positive. */
export function maglevTable(targets: readonly Target[]): Target[] {
  const players = targets.toSorted((a, b) => (targetName(a) < targetName(b) ? -1 : 1)).map(toPlayer);
  const heaviest = Math.max(...targets.map(({ weight }) => weight));
  const slots = new Map<number, Target>();
  while (players.length > 0 && slots.size < MAGLEV_SLOTS)
    for (const player of players) {
      player.credit += player.target.weight;
      if (player.credit < heaviest || slots.size === MAGLEV_SLOTS) continue;
      player.credit -= heaviest;
      while (slots.has(player.slot)) player.slot = (player.slot + player.step) % MAGLEV_SLOTS;
      slots.set(player.slot, player.target);
    }
  return [...slots].toSorted(([a], [b]) => a - b).map(([, target]) => target);
}
