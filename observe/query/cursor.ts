/**
 * Tracks how far one query, such as that of `weir observe`, has read the flows of one host. merge.ts combines the flows
 * of all hosts by time. It has one cursor for each host, and calls `advance` to read that host's next page.
 *
 * A host that fails must not fail the query. So the cursor queues a "notice" for the user when the host stops or starts
 * answering, and when events were lost. In this file, "history" means the flows that the host had already recorded when
 * the query began, as opposed to live ones.
 */
import { type api, describeError } from '../../base/core/index.ts';
import { flowTime } from './filter.ts';
import type { Page, PageRequest, Position } from './pages.ts';

const RETRY_MS = 1_000;

export interface HostReader {
  node: string;
  /** Pause between two reads of a host that has nothing new. */
  pollMs: number;
  read: (request: PageRequest) => Promise<Page>;
}

export class Cursor {
  /** The flows that were read but not yet delivered. The cursor's reader removes them. */
  flows: api.Flow[] = [];
  readonly notices: (api.Lost | api.HostEvent)[] = [];
  /** For a query with `last`: how many matching flows the host will return. */
  found = 0;
  /** How many flows the host has overwritten before this cursor could read them. */
  missed = 0;
  /** The read that is under way. */
  reading: Promise<void> | undefined;
  readonly #host: HostReader;
  #query: api.FlowQuery;
  readonly #began = flowTime(new Date().toISOString());
  #position: Position | undefined;
  /** The number of flows that the host had when it first answered. Later flows are live ones. */
  #historyEnd = 0;
  #seen = 0;
  #hasFailed = false;

  constructor(host: HostReader, query: api.FlowQuery) {
    this.#host = host;
    this.#query = query;
  }

  get node(): string {
    return this.#host.node;
  }

  /** Whether recorded flows remain to be read. The merge must wait for them, because they may be the oldest. */
  get hasHistory(): boolean {
    return !this.#hasFailed && (this.#position?.next ?? 0) < this.#historyEnd;
  }

  /** Time to wait before the next read. */
  get pauseMs(): number {
    if (this.#hasFailed) return RETRY_MS;
    return this.#position === undefined || this.#position.next < this.#seen ? 0 : this.#host.pollMs;
  }

  /** Reads the next page. Never rejects: a failure becomes a notice. */
  advance(): Promise<void> {
    const request = { query: this.#query, position: this.#position };
    this.reading ??= this.#host
      .read(this.hasHistory ? { ...request, end: this.#historyEnd } : request)
      .then((page) => this.#accept(page))
      .catch((error: unknown) => this.#fail(error))
      .finally(() => (this.reading = undefined));
    return this.reading;
  }

  #accept({ flows, position, seen, missed, lost, found }: Page): void {
    if (this.#hasFailed) this.notices.push({ type: 'host', node: this.node, state: 'connected' });
    if (missed + lost > 0) this.notices.push({ type: 'lost', count: missed + lost });
    if (this.#position === undefined) [this.#historyEnd, this.found] = [seen, found];
    // The host's agent has restarted, so its recorded flows are gone.
    else if (this.#position.run !== position.run) this.#historyEnd = 0;
    this.flows.push(...flows);
    this.missed += missed;
    [this.#position, this.#seen, this.#hasFailed] = [position, seen, false];
  }

  #fail(error: unknown): void {
    if (!this.#hasFailed)
      this.notices.push({
        type: 'host',
        node: this.node,
        state: 'unavailable',
        reason: describeError(error),
      });
    this.#hasFailed = true;
    // If the host answers only later, `last` no longer applies: all flows since the query began are new.
    const { last, ...query } = this.#query;
    if (last === undefined || this.#position !== undefined) return;
    const isLater = query.since !== undefined && flowTime(query.since) > this.#began;
    this.#query = isLater ? query : { ...query, since: this.#began };
  }
}
