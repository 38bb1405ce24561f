/**
 * Keeps the numbers on the web page of `weir ui` current. It polls the history, and passes its totals to `Traffic`, the
 * page's model. It polls only while a view needs the numbers.
 *
 * There are two queries. "Recent" reads the last minute every few seconds, for rates. "Totals" reads the period that
 * the user has chosen, up to 30 days; the longer that period is, the less often it is read.
 */
import type { api } from '../base/core/index.ts';
import type { Traffic } from './model/traffic.ts';

const RECENT_SECONDS = 60;
const RECENT_MS = 3000;
/** The fraction of the chosen period by which the totals may be out of date: 15 s for an hour. */
const STALE = 1 / 240;
const MAX_PAUSE_MS = 300_000;
/**
 * A pause is at least this many times as long as the response took, so that a large history does not keep the agents
 * busy.
 */
const IDLE_FACTOR = 10;

/** The history as `weir ui` passes it on, with lines that describe the time it covers. */
export type Answer = api.History & { coverage: string[] };

export interface Source {
  read(seconds: number): Promise<Answer>;
  nowMs(): number;
  onChange(): void;
}

interface Query {
  dueMs: number;
  isRunning: boolean;
  /** The error of the last attempt, if it failed. */
  problem?: string | undefined;
}

export class HistoryReader {
  /**
   * The time that the totals cover, and when they were read. Undefined until the totals of the chosen period have
   * arrived.
   */
  coverage: { lines: string[]; atMs: number } | undefined;

  readonly #traffic: Traffic;
  readonly #source: Source;
  readonly #recent: Query = { dueMs: 0, isRunning: false };
  #totals: Query = { dueMs: 0, isRunning: false };
  #seconds = 3600;
  /** The hosts that did not answer the last query for the recent history. */
  #unavailableHosts = '';

  constructor(traffic: Traffic, source: Source) {
    this.#traffic = traffic;
    this.#source = source;
  }

  get problem(): string | undefined {
    return this.#totals.problem ?? this.#recent.problem;
  }

  /** Starts the queries that are due. A view calls it whenever it is drawn, so a hidden page sends no requests. */
  need(seconds = this.#seconds): void {
    if (seconds !== this.#seconds) {
      this.#seconds = seconds;
      this.#totals = { dueMs: 0, isRunning: false };
      this.coverage = undefined;
    }
    void this.#run(this.#recent, RECENT_SECONDS, (answer) => this.#takeRecent(answer));
    if (seconds === RECENT_SECONDS) return;
    const query = this.#totals;
    void this.#run(query, seconds, (answer) => query === this.#totals && this.#takeTotals(answer));
  }

  /** Makes the next `need` read everything again, as is necessary after a restart of the agent. */
  expire(): void {
    this.#totals.dueMs = 0;
    this.#recent.dueMs = 0;
  }

  #takeRecent(answer: Answer): void {
    this.#traffic.setRecent(answer);
    if (this.#seconds === RECENT_SECONDS) this.#takeTotals(answer);
    const missing = answer.unavailable.map(({ node }) => node).join();
    // when a host stops or starts to answer, the totals change, so read them again at once
    if (missing !== this.#unavailableHosts) this.#totals.dueMs = 0;
    this.#unavailableHosts = missing;
  }

  #takeTotals({ edges, coverage }: Answer): void {
    this.#traffic.setTotals(edges);
    this.coverage = { lines: coverage, atMs: this.#source.nowMs() };
  }

  /**
   * Runs a query if it is due and not running, passes the answer to `take`, and sets the time of its next run. Never
   * rejects.
   */
  async #run(query: Query, seconds: number, take: (answer: Answer) => unknown): Promise<void> {
    const startMs = this.#source.nowMs();
    if (query.isRunning || startMs < query.dueMs) return;
    query.isRunning = true;
    let pauseMs = RECENT_MS;
    try {
      const answer = await this.#source.read(seconds);
      take(answer);
      query.problem = undefined;
      // use the time that is actually covered: a young history is as quick to read, and changes as fast, as a short
      // period
      const covered = Math.max(0, ...answer.hosts.map((host) => host.seconds ?? 0));
      pauseMs = Math.max(pauseMs, covered * 1000 * STALE);
    } catch (error) {
      query.problem = (error as Error).message;
      if (query === this.#recent) this.#traffic.setRecent({ edges: [], hosts: [] });
    }
    const nowMs = this.#source.nowMs();
    query.dueMs = nowMs + Math.min(MAX_PAUSE_MS, Math.max(pauseMs, (nowMs - startMs) * IDLE_FACTOR));
    query.isRunning = false;
    this.#source.onChange();
  }
}
