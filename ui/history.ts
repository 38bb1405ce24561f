/** Reads the history while a view needs it: the last minute often, and the chosen time the more rarely the longer it is. */
import type { api } from '../base/core/index.ts';
import type { Traffic } from './model/traffic.ts';

const RECENT_SECONDS = 60;
const RECENT_MS = 3000;
/** The totals may be out of date by this part of the chosen time: 15 s of an hour. */
const STALE = 1 / 240;
const MAX_PAUSE_MS = 300_000;
/** A pause is this many times as long as the answer took, so that a large history does not keep the agents busy. */
const IDLE_FACTOR = 10;

/** As `weir ui` passes it on. */
export type Answer = api.History & { coverage: string[] };

export interface Source {
  read(seconds: number): Promise<Answer>;
  nowMs(): number;
  onChange(): void;
}

interface Query {
  dueMs: number;
  isRunning: boolean;
  /** Why its last try has failed. */
  problem?: string | undefined;
}

export class HistoryReader {
  /** Which time the totals cover, and when they were read. Undefined until those of the chosen time have come. */
  coverage: { lines: string[]; atMs: number } | undefined;

  readonly #traffic: Traffic;
  readonly #source: Source;
  readonly #recent: Query = { dueMs: 0, isRunning: false };
  #totals: Query = { dueMs: 0, isRunning: false };
  #seconds = 3600;
  /** The hosts that did not answer for the last minute. */
  #missing = '';

  constructor(traffic: Traffic, source: Source) {
    this.#traffic = traffic;
    this.#source = source;
  }

  get problem(): string | undefined {
    return this.#totals.problem ?? this.#recent.problem;
  }

  /** Starts the queries that are due. A view calls it whenever it is drawn, so a hidden page asks nothing. */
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

  /** Reads everything again at the next need, as after a restart of the agent. */
  expire(): void {
    this.#totals.dueMs = 0;
    this.#recent.dueMs = 0;
  }

  #takeRecent(answer: Answer): void {
    this.#traffic.setRecent(answer);
    if (this.#seconds === RECENT_SECONDS) this.#takeTotals(answer);
    const missing = answer.unavailable.map(({ node }) => node).join();
    if (missing !== this.#missing) this.#totals.dueMs = 0;
    this.#missing = missing;
  }

  #takeTotals({ edges, coverage }: Answer): void {
    this.#traffic.setTotals(edges);
    this.coverage = { lines: coverage, atMs: this.#source.nowMs() };
  }

  async #run(query: Query, seconds: number, take: (answer: Answer) => unknown): Promise<void> {
    const startMs = this.#source.nowMs();
    if (query.isRunning || startMs < query.dueMs) return;
    query.isRunning = true;
    let pauseMs = RECENT_MS;
    try {
      const answer = await this.#source.read(seconds);
      take(answer);
      query.problem = undefined;
      // a young history is as quick to read, and changes as fast, as a short time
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
