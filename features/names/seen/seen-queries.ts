/**
 * Reports each answered DNS query of a container once, so that `weir observe` can show it as a flow (one event), and
 * can show names for the addresses of later connections.
 *
 * The answers have two sources. The datapath writes "copies" of answers into a ring buffer, and the resolver logs
 * those that it sends. Both can see the same query: the resolver answers in place of Docker's DNS
 * server, passes the query on to Docker, and Docker forwards it through the container's interface. The list of recent
 * queries detects that duplicate.
 *
 * The datapath also copies the queries that it drops. This file keeps their names, so that the event of the drop can
 * show the name.
 */
import { type api, TCP, UDP } from '../../../base/core/index.ts';
import type { RingBuffer } from '../../../base/kernel/index.ts';
import { answerSize, decodeAnswer } from '../../../bpf/index.ts';
import { describeResponse } from '../proxy/describe.ts';
import { isResponse, parseQuestion } from '../proxy/message.ts';
import { orIgnore, type QueryEnds } from '../proxy/name-rules.ts';

const NS_PER_MS = 1e6;
/**
 * The number of recent queries that are kept to detect duplicates. Docker passes on an answer at once, so few come in
 * between.
 */
const MAX_RECENT = 256;
const RECENT_MS = 1000;
/** The limit of dropped queries that are kept: about as many as the ring holds. */
const MAX_DROPPED = 8192;

export interface SeenQuery extends QueryEnds {
  /** The time of the answer, in ms since 1970. */
  time: number;
  /** The same time as CLOCK_MONOTONIC in nanoseconds, which the datapath's events have too. */
  monotonicTime?: bigint;
  dns: api.FlowDns;
  /** Set if the container may have forged the answer, which then must not allow anything. */
  isForgeable?: true;
}

/** Returns the address of an endpoint, or undefined if Docker's answer for this name is not to be reported. */
export type ClientOf = (endpointId: number, name: string) => string | undefined;

type Ring = Pick<RingBuffer, 'consume'>;

interface RecentQuery {
  time: number;
  client: string;
  name: string;
  type: string;
}

export class SeenQueries {
  readonly #ring: Ring;
  readonly #publish: (query: SeenQuery) => void;
  readonly #clientOf: ClientOf;
  /**
   * The latest queries, as a ring. They are copied into reused objects, because the originals would otherwise outlast
   * V8's young generation.
   */
  readonly #recent: RecentQuery[] = [];
  #next = 0;
  /** The names in dropped queries, by `queryKey`, until the event of the drop is read. */
  readonly #dropped = new Map<string, string>();

  constructor(ring: Ring, publish: (query: SeenQuery) => void, clientOf: ClientOf) {
    this.#clientOf = clientOf;
    this.#ring = ring;
    // A failure to report a query must not keep the container from getting the answer.
    this.#publish = (query) => orIgnore(() => publish(query));
  }

  /** Reports the answers that the datapath has copied. Returns their number. */
  drain(): number {
    let boot: number | undefined;
    return this.#ring.consume((record) => {
      const dns = describeResponse(record.subarray(answerSize));
      if (dns === undefined) return this.#keepDropped(record);
      const { time, client, clientPort, server, serverPort, endpoint, protocol } = decodeAnswer(record);
      // `endpoint` is set only in answers of Docker's server, whose client has a loopback address.
      const address = endpoint === 0 ? client : this.#clientOf(endpoint, dns.query);
      if (address === undefined) return;
      // The datapath's time is monotonic, in nanoseconds. `boot` is the wall time at which that clock started.
      boot ??= Date.now() - Number(process.hrtime.bigint()) / NS_PER_MS;
      const query: SeenQuery = {
        time: Math.round(boot + Number(time) / NS_PER_MS),
        monotonicTime: time,
        client: { address, port: clientPort },
        server: { address: server, port: serverPort },
        protocol: protocol === TCP ? TCP : UDP,
        dns,
      };
      if (endpoint === 0) this.#publishAndRemember(query);
      // A TCP segment can begin in the middle of a message, whose content the container may control.
      else this.#publish(protocol === UDP ? query : { ...query, isForgeable: true });
    });
  }

  /** Returns the name in a query that the datapath has dropped. `time` is that of its event. */
  droppedName(time: bigint, client: QueryEnds['client']): string | undefined {
    const key = queryKey(time, client.address, client.port);
    if (!this.#dropped.has(key)) this.drain();
    const name = this.#dropped.get(key);
    this.#dropped.delete(key);
    return name;
  }

  /**
   * Reports an answer of the resolver. One in place of Docker's server (`isOfDocker`) is skipped if Docker has forwarded the
   * query through the container's interface, because the datapath has then reported it. So call `drain` first.
   */
  report(query: SeenQuery, isOfDocker: boolean): void {
    if (!isOfDocker) return this.#publishAndRemember(query);
    const forwarded = this.#recent.find((other) => isDuplicate(query, other));
    if (forwarded === undefined) this.#publish(query);
    // Each copy hides only one answer, so it is marked as used.
    else forwarded.time = -Infinity;
  }

  /** Remembers the name in a query that the datapath has dropped, for `droppedName`. */
  #keepDropped(record: Buffer): void {
    const message = record.subarray(answerSize);
    const name = parseQuestion(message)?.name;
    if (!name || isResponse(message)) return;
    const { time, client, clientPort } = decodeAnswer(record);
    if (this.#dropped.size >= MAX_DROPPED) this.#dropped.clear(); // The events for these queries were lost.
    this.#dropped.set(queryKey(time, client, clientPort), name);
  }

  /** Publishes a query, and remembers it to detect a duplicate. */
  #publishAndRemember(query: SeenQuery): void {
    const recent = (this.#recent[this.#next] ??= { time: -Infinity, client: '', name: '', type: '' });
    recent.time = query.time;
    recent.client = query.client.address;
    recent.name = query.dns.query;
    recent.type = query.dns.type;
    this.#next = (this.#next + 1) % MAX_RECENT;
    this.#publish(query);
  }
}

const queryKey = (time: bigint, address: string, port: number): string => `${time} ${address} ${port}`;

/** Whether a recent query is the same one, as it was seen when Docker forwarded it. */
function isDuplicate({ time, client, dns }: SeenQuery, other: RecentQuery): boolean {
  return (
    time - other.time < RECENT_MS &&
    client.address === other.client &&
    dns.query === other.name &&
    dns.type === other.type
  );
}
