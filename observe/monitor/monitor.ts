/** Delivers events from the ring buffer and the proxies to the recorder and to subscribers. */
import { type api, Listeners, POLICY_DROP_REASONS } from '../../base/core/index.ts';
import { EventType } from '../../bpf/index.ts';
import type { DnsEvent, FlowEvent, RequestEvent } from '../event.ts';
import type { FlowRecorder } from '../flows/recorder.ts';
import { compileFilter, type FlowFilter } from './filter.ts';
import { enrich, type FlowNames } from '../flow.ts';
import { requestFlow } from '../request-flow.ts';
import { FlowQueue, type FlowSink, type FlowSubscription } from './subscription.ts';

const QUEUE_LIMIT = 4096;

interface Client {
  matches: (event: FlowEvent | RequestEvent) => boolean;
  queue: FlowQueue;
}

const UDP = 17;
const DNS_PORT = 53;

function isDroppedQuery({ type, reason, protocol, destinationPort }: FlowEvent): boolean {
  return (
    type === EventType.EVENT_DROP &&
    protocol === UDP &&
    POLICY_DROP_REASONS.has(reason) &&
    destinationPort === DNS_PORT
  );
}

/** Filters events per subscriber. An event is enriched at most once, and only if a filter matches. */
export class Monitor {
  /** Called before events of the datapath are published: earlier DNS answers give their addresses names. */
  readonly onBatch = new Listeners();
  /** Called with a DNS query that the datapath has dropped. A listener returns the name in it, if it knows it. */
  readonly onDroppedQuery = new Listeners<[event: FlowEvent], string | undefined>();
  readonly names: FlowNames;
  readonly #recorder: FlowRecorder | undefined;
  readonly #clients = new Set<Client>();
  readonly #searchDomainsOf: (event: FlowEvent) => readonly string[];

  /** `searchDomainsOf` returns the search domains of the container that has sent a query. */
  constructor(
    names: FlowNames,
    recorder?: FlowRecorder,
    searchDomainsOf: (event: FlowEvent) => readonly string[] = () => [],
  ) {
    this.#searchDomainsOf = searchDomainsOf;
    this.names = names;
    this.#recorder = recorder;
  }

  /** Number of readers of the stream. With 0, nobody needs traces. */
  get readers(): number {
    return this.#clients.size;
  }

  /** Records a query. The stream has only those that were refused, which `publish` gets. */
  publishDns(event: DnsEvent): void {
    this.#recorder?.addQuery(event);
  }

  publish(event: FlowEvent | RequestEvent): void {
    if (!('request' in event)) this.#nameQuery(event);
    this.#recorder?.add(event);
    let flow: api.Flow | undefined;
    for (const client of this.#clients) {
      if (!client.matches(event)) continue;
      flow ??= 'request' in event ? requestFlow(event, this.names) : enrich(event, this.names);
      client.queue.push(flow);
    }
  }

  #nameQuery(event: FlowEvent): void {
    const name =
      event.dnsName ??
      (isDroppedQuery(event)
        ? this.onDroppedQuery.emit(event).find((each) => each !== undefined)
        : undefined);
    if (name === undefined) return;
    event.dnsName = name;
    event.searchDomain = this.#searchDomainsOf(event).find((domain) => name.endsWith(`.${domain}`));
  }

  /**
   * Reports `count` events that were lost because the kernel's ring buffer or a proxy's log was full. Every subscriber gets the report,
   * because the filters cannot be applied to lost events.
   */
  lost(count: number): void {
    this.#recorder?.lost(count);
    if (count > 0) for (const client of this.#clients) client.queue.recordLoss(count);
  }

  subscribe(filter: FlowFilter, sink: FlowSink, limit = QUEUE_LIMIT): FlowSubscription {
    const client: Client = { matches: compileFilter(filter), queue: new FlowQueue(sink, limit) };
    this.#clients.add(client);
    return {
      resume: () => {
        if (this.#clients.has(client)) client.queue.resume();
      },
      close: () => void this.#clients.delete(client),
    };
  }
}
