/** Reports the answered DNS queries of containers: from the copies of the datapath, and from the agent's own servers. */
import type { api } from '../../base/index.ts';
import { answerSize, decodeAnswer } from '../../bpf/index.ts';
import type { RingBuffer } from '../../kernel/index.ts';
import { orIgnore, type QueryEnds } from '../proxy/name-rules.ts';
import { describeResponse } from './query.ts';

const UDP = 17;
const NS_PER_MS = 1e6;
/** Docker passes on an answer at once, so few others come between. */
const MAX_RECENT = 256;
const RECENT_MS = 1000;

export interface SeenQuery extends QueryEnds {
  /** Of the answer, in ms since 1970. */
  time: number;
  dns: api.FlowDns;
}

type Ring = Pick<RingBuffer, 'consume'>;

export class SeenQueries {
  readonly #ring: Ring;
  readonly #publish: (query: SeenQuery) => void;
  /** The latest queries, the oldest of which is replaced next. */
  readonly #recent: (SeenQuery | undefined)[] = [];
  #next = 0;

  constructor(ring: Ring, publish: (query: SeenQuery) => void) {
    this.#ring = ring;
    // a failure to report a query must not keep the container from getting the answer
    this.#publish = (query) => orIgnore(() => publish(query));
  }

  /** Reports the answers that the datapath has copied. Returns their number. */
  drain(): number {
    let boot: number | undefined;
    return this.#ring.consume((record) => {
      const dns = describeResponse(record.subarray(answerSize));
      if (dns === undefined) return;
      const { time, client, clientPort, server, serverPort } = decodeAnswer(record);
      boot ??= Date.now() - Number(process.hrtime.bigint()) / NS_PER_MS;
      this.#add({
        time: Math.round(boot + Number(time) / NS_PER_MS),
        client: { address: client, port: clientPort },
        server: { address: server, port: serverPort },
        protocol: UDP,
        dns,
      });
    });
  }

  /** Reports a response that the agent sends to a container. */
  report(response: Buffer, ends: QueryEnds): void {
    const dns = describeResponse(response);
    if (dns !== undefined) this.#add({ time: Date.now(), ...ends, dns });
  }

  /** The same in place of Docker's server, unless that has forwarded the query through the container's device. */
  reportOfDocker(response: Buffer, ends: QueryEnds): void {
    const dns = describeResponse(response);
    if (dns === undefined) return;
    this.drain();
    const query = { time: Date.now(), ...ends, dns };
    const forwarded = this.#recent.findIndex((other) => other !== undefined && isForwarded(query, other));
    if (forwarded < 0) this.#publish(query);
    else this.#recent[forwarded] = undefined;
  }

  #add(query: SeenQuery): void {
    this.#recent[this.#next] = query;
    this.#next = (this.#next + 1) % MAX_RECENT;
    this.#publish(query);
  }
}

function isForwarded({ time, client, dns }: SeenQuery, other: SeenQuery): boolean {
  return (
    time - other.time < RECENT_MS &&
    client.address === other.client.address &&
    dns.query === other.dns.query &&
    dns.type === other.dns.type
  );
}
