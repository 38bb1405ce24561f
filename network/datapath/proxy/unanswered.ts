/**
 * The resolver answers DNS queries of containers. If it restarts, the queries of that moment would be lost, and clients
 * would repeat them only after seconds. So the BPF programs keep each UDP query in a map until it is answered
 * (bpf/lib/dns/unanswered.h). This file takes them out of the map, so that the new process can answer them.
 */
import { decodeUnanswered, decodeUnansweredKey, type Maps, unansweredSize } from '../../../bpf/index.ts';

/** Older queries are dropped, because no client still waits for them: 30 s is the longest timeout of glibc. */
const MAX_AGE_NS = 30_000_000_000n;

export interface UnansweredQuery {
  query: Buffer;
  client: { address: string; port: number };
  server: string;
}

/**
 * Removes and returns the queries that one container has sent to Docker's DNS server. `endpointId` is the number of the
 * container's interface. With 0, it takes the queries of all containers to other servers instead. It also deletes all
 * queries that are too old. Call it once the sockets for new queries are open.
 */
export function takeUnanswered(
  { unanswered }: Pick<Maps, 'unanswered'>,
  endpointId: number,
): UnansweredQuery[] {
  const oldest = process.hrtime.bigint() - MAX_AGE_NS;
  const queries: UnansweredQuery[] = [];
  for (const { key, value } of [...unanswered.entries()]) {
    const { client: address, port, endpoint } = decodeUnansweredKey(key);
    const { time, server, length } = decodeUnanswered(value);
    if (endpoint !== endpointId && time >= oldest) continue;
    unanswered.delete(key);
    const query = value.subarray(unansweredSize, unansweredSize + length);
    if (time >= oldest) queries.push({ query, client: { address, port }, server });
  }
  return queries;
}
