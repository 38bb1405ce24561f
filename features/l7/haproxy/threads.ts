/**
 * Keeps one container that opens very many connections from slowing down the others in weir's proxy, HAProxy. A thread
 * does TLS handshakes in the order of their arrival, so everyone would wait behind such a "busy" client. This file
 * therefore splits HAProxy's threads into two sets. A busy client is served by the second set, and only by one half of
 * that set, so that cores remain for the others.
 */

/** A client is busy above this many new connections per second. Same as in bpf/lib/l7/listener.h. */
const BUSY_RATE = 32;
/** HAProxy's limit. */
const MAX_THREADS = 64;

/** The condition that the client is busy. The section must track the client with `track-sc0`. */
export const IS_BUSY = `{ sc0_conn_rate gt ${BUSY_RATE} }`;

/** The expression for a client's index into `ThreadSets.busy`. Neighbouring addresses get different indexes. */
export const BUSY_HALF = 'src,djb2,and(1)';

export interface ThreadSets {
  total: number;
  /** The `thread` options of `bind`: for all clients that are not busy, and for each half of the busy ones. */
  usual: string;
  busy: [string, string];
}

/**
 * Returns two sets of `count` threads each. A count of 1 gives a single thread in all, for hosts that can spare only
 * one core.
 */
export function threadSets(count: number): ThreadSets {
  const total = count === 1 ? 1 : Math.min(2 * count, MAX_THREADS);
  const half = Math.ceil(count / 2);
  const busy = (last: number): string => `thread ${last - half + 1}-${last}`;
  return { total, usual: `thread 1-${count}`, busy: [busy(total - count + half), busy(total)] };
}
