/**
 * Which of HAProxy's threads serve a connection. A thread makes handshakes in the order of their arrival, so a client that
 * opens many would delay those of all others. Its connections go to a second set of threads, and only to one half of
 * that, so that it leaves cores for the others.
 */

/** New connections in a second above which a client is busy. Same as in bpf/lib/l7/listener.h. */
const BUSY_RATE = 32;
/** HAProxy's limit. */
const MAX_THREADS = 64;

/** For a section whose connections track their client. */
export const IS_BUSY = `{ sc0_conn_rate gt ${BUSY_RATE} }`;

/** The index in `busy` for a client. Neighbouring addresses get different ones. */
export const BUSY_HALF = 'src,djb2,and(1)';

export interface ThreadSets {
  total: number;
  /** Options of `bind`. */
  usual: string;
  busy: [string, string];
}

/** Each set has `count` threads. A single one stays alone, for hosts that spare only one core. */
export function threadSets(count: number): ThreadSets {
  const total = count === 1 ? 1 : Math.min(2 * count, MAX_THREADS);
  const half = Math.ceil(count / 2);
  const busy = (last: number): string => `thread ${last - half + 1}-${last}`;
  return { total, usual: `thread 1-${count}`, busy: [busy(total - count + half), busy(total)] };
}
