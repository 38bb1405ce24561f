/** Delivers events from the ring buffer and the proxies to subscribers. */
import type { api } from '../../base/index.ts';
import type { FlowEvent, RequestEvent } from '../event.ts';
import { compileFilter, type FlowFilter } from './filter.ts';
import { enrich, type FlowNames } from '../flow.ts';
import { requestFlow } from '../request-flow.ts';
import { FlowQueue, type FlowSink, type FlowSubscription } from './subscription.ts';

const QUEUE_LIMIT = 4096;

interface Client {
  matches: (event: FlowEvent | RequestEvent) => boolean;
  queue: FlowQueue;
}

/** Filters events per subscriber. An event is enriched at most once, and only if a filter matches. */
export class Monitor {
  readonly #names: FlowNames;
  readonly #clients = new Set<Client>();

  constructor(names: FlowNames) {
    this.#names = names;
  }

  /** Number of subscribers. With 0, the caller can skip decoding events. */
  get subscribers(): number {
    return this.#clients.size;
  }

  publish(event: FlowEvent | RequestEvent): void {
    let flow: api.Flow | undefined;
    for (const client of this.#clients) {
      if (!client.matches(event)) continue;
      flow ??= 'request' in event ? requestFlow(event, this.#names) : enrich(event, this.#names);
      client.queue.push(flow);
    }
  }

  /**
   * Reports `count` events that were lost because the kernel's ring buffer or a proxy's log was full. Every subscriber gets the report,
   * because the filters cannot be applied to lost events.
   */
  lost(count: number): void {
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
