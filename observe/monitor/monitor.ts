/** Delivers events from the ring buffer to subscribers. */
import type { FlowEvent } from '../event.ts';
import { compileFilter, type FlowFilter } from './filter.ts';
import { enrich, type FlowNames } from '../flow.ts';
import { FlowQueue, type FlowSink, type FlowSubscription } from './subscription.ts';

const QUEUE_LIMIT = 4096;

interface Client {
  matches: (event: FlowEvent) => boolean;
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

  publish(event: FlowEvent): void {
    let flow: ReturnType<typeof enrich> | undefined;
    for (const client of this.#clients) {
      if (client.matches(event)) client.queue.push((flow ??= enrich(event, this.#names)));
    }
  }

  /**
   * Reports `count` events that were lost because the kernel's ring buffer was full. Every subscriber gets the report,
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
