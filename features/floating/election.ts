/** Decides whether this host holds an address. Hosts with the same reports agree without a vote. */
import { createHash } from 'node:crypto';
import type { Range } from './range.ts';
import type { Offer } from './reports.ts';

/**
 * `take`: it is a holder. `keep`: a better host is ready, but does not hold the address yet. `yield`: it gives the address
 * up soon. `drop`: at once.
 */
export type Role = 'take' | 'keep' | 'yield' | 'drop';

export interface Candidates {
  address: string;
  announce: Range['announce'];
  node: string;
  own: Pick<Offer, 'served' | 'obstacle'>;
  /** The offers of the other live hosts. */
  others: ReadonlyMap<string, Pick<Offer, 'served' | 'isHeld'>>;
}

export function electRole({ address, announce, node, own, others }: Candidates): Role {
  if (announce === 'route') return own.served > 0 ? 'take' : 'drop';
  const ready = [...others].filter(([, { served }]) => served > 0);
  // If no host has a backend, a new one may be about to start.
  if (own.served === 0) return own.obstacle === undefined && ready.length === 0 ? 'yield' : 'drop';
  const better = ready.filter(([host, { served }]) =>
    served === own.served ? electionRank(address, host) > electionRank(address, node) : served > own.served,
  );
  if (better.length === 0) return 'take';
  return better.some(([, { isHeld }]) => isHeld) ? 'yield' : 'keep';
}

/** Rendezvous hashing: a host that comes or goes moves only its own addresses. All versions must compute it alike. */
function electionRank(address: string, host: string): string {
  return createHash('sha256').update(`${address} ${host}`).digest('hex');
}
