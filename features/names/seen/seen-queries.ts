/** Reports the answered DNS queries of containers: from the copies of the datapath, and from the agent's own servers. */
import type { api } from '../../../base/core/index.ts';
import type { RingBuffer } from '../../../base/kernel/index.ts';
import { answerSize, decodeAnswer } from '../../../bpf/index.ts';
import { isResponse, parseQuestion, QUESTION_END, readAnswer, responseCode } from '../proxy/message.ts';
import { orIgnore, type QueryEnds } from '../proxy/name-rules.ts';

const [TCP, UDP] = [6, 17] as const;
const NS_PER_MS = 1e6;
/** The number of recent queries that are kept. Docker passes on an answer at once, so few others come between. */
const MAX_RECENT = 256;
const RECENT_MS = 1000;
/** The limit of dropped queries that are kept: about as many as the ring holds. */
const MAX_DROPPED = 8192;

export interface SeenQuery extends QueryEnds {
  /** The time of the answer, in ms since 1970. */
  time: number;
  dns: api.FlowDns;
  /** Set if the container may have made up the answer, which must allow nothing then. */
  isForgeable?: true;
}

/** Returns the address of an endpoint, or undefined if Docker's answer for this name is not to be reported. */
export type ClientOf = (endpointId: number, name: string) => string | undefined;

type Ring = Pick<RingBuffer, 'consume'>;

export class SeenQueries {
  readonly #ring: Ring;
  readonly #publish: (query: SeenQuery) => void;
  readonly #clientOf: ClientOf;
  /** The latest queries, the oldest of which is replaced next. */
  readonly #recent: (SeenQuery | undefined)[] = [];
  #next = 0;
  /** The names in dropped queries, by `queryKey`, until the event of the drop is read. */
  readonly #dropped = new Map<string, string>();

  constructor(ring: Ring, publish: (query: SeenQuery) => void, clientOf: ClientOf) {
    this.#clientOf = clientOf;
    this.#ring = ring;
    // a failure to report a query must not keep the container from getting the answer
    this.#publish = (query) => orIgnore(() => publish(query));
  }

  /** Reports the answers that the datapath has copied. Returns their number. */
  drain(): number {
    let boot: number | undefined;
    return this.#ring.consume((record) => {
      const dns = describeResponse(record.subarray(answerSize));
      if (dns === undefined) return this.#keepDropped(record);
      const { time, client, clientPort, server, serverPort, endpoint, protocol } = decodeAnswer(record);
      const address = endpoint === 0 ? client : this.#clientOf(endpoint, dns.query);
      if (address === undefined) return;
      boot ??= Date.now() - Number(process.hrtime.bigint()) / NS_PER_MS;
      const query: SeenQuery = {
        time: Math.round(boot + Number(time) / NS_PER_MS),
        client: { address, port: clientPort },
        server: { address: server, port: serverPort },
        protocol: protocol === TCP ? TCP : UDP,
        dns,
      };
      if (endpoint === 0) this.#add(query);
      // a segment can begin in the middle of a message, whose content the container may control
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

  /** Reports a response that the agent sends to a container. */
  report(response: Buffer, ends: QueryEnds): void {
    const dns = describeResponse(response);
    if (dns !== undefined) this.#add({ time: Date.now(), ...ends, dns });
  }

  /**
   * Reports an answer that was given in place of Docker's server, unless that has forwarded the query through the
   * container's device.
   */
  reportOfDocker(response: Buffer, ends: QueryEnds): void {
    const dns = describeResponse(response);
    if (dns === undefined) return;
    this.drain();
    const query = { time: Date.now(), ...ends, dns };
    const forwarded = this.#recent.findIndex((other) => other !== undefined && isForwarded(query, other));
    if (forwarded < 0) this.#publish(query);
    else this.#recent[forwarded] = undefined;
  }

  #keepDropped(record: Buffer): void {
    const message = record.subarray(answerSize);
    const name = parseQuestion(message)?.name;
    if (!name || isResponse(message)) return;
    const { time, client, clientPort } = decodeAnswer(record);
    if (this.#dropped.size >= MAX_DROPPED) this.#dropped.clear(); // their events were lost
    this.#dropped.set(queryKey(time, client, clientPort), name);
  }

  #add(query: SeenQuery): void {
    this.#recent[this.#next] = query;
    this.#next = (this.#next + 1) % MAX_RECENT;
    this.#publish(query);
  }
}

const queryKey = (time: bigint, address: string, port: number): string => `${time} ${address} ${port}`;

function isForwarded({ time, client, dns }: SeenQuery, other: SeenQuery): boolean {
  return (
    time - other.time < RECENT_MS &&
    client.address === other.client.address &&
    dns.query === other.dns.query &&
    dns.type === other.dns.type
  );
}

const TYPES: Partial<Record<number, string>> = {
  1: 'A',
  2: 'NS',
  5: 'CNAME',
  6: 'SOA',
  12: 'PTR',
  15: 'MX',
  16: 'TXT',
  28: 'AAAA',
  33: 'SRV',
  64: 'SVCB',
  65: 'HTTPS',
  255: 'ANY',
};

/**
 * Describes a DNS query by the response that a container has got. Returns undefined if the message is no response to
 * one question. Of a cut message, complete records count.
 */
export function describeResponse(response: Buffer): api.FlowDns | undefined {
  const question = parseQuestion(response);
  if (question === undefined || !isResponse(response)) return undefined;
  const type = response.readUInt16BE(question.end - QUESTION_END);
  const rcode = responseCode(response);
  const dns = { query: question.name, type: TYPES[type] ?? String(type), rcode, addresses: [] };
  if (rcode !== 0) return dns;
  const { addresses, ttl } = readAnswer(response, question);
  return ttl === Infinity ? dns : { ...dns, addresses, ttl };
}
