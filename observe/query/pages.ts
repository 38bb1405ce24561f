/**
 * Answers this host's part of a query such as `weir observe --last 100`, one page at a time. It searches the log in
 * memory, in which the flows are numbered (../flows/flow-log.ts). The reader, which may be another host, sends its
 * position with each request, so a slow reader costs no memory here. For the time before the log's oldest flow, the
 * first page also has denials from the history.
 *
 * A page says what is missing from it: "missed" flows were overwritten before this reader came to them, and "lost"
 * events never became flows, because a buffer was full.
 */
import { randomUUID } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import type { FlowLog } from '../flows/flow-log.ts';
import type { FlowTest } from './fields.ts';
import { flowTime } from './filter.ts';

const PAGE_FLOWS = 500;
/** A search lets other work run after this time. */
const SLICE_MS = 10;
/** The most changes of the count of lost events whose position is remembered. */
const MAX_LOSSES = 1024;
/** The most denials that a query takes from the history on disk. */
const MAX_OLDER = 2_000;

/** Returns the newest `count` matching denials from the history, the oldest first. */
export type OlderDenials = (
  time: { start: number; end: number },
  count: number,
  matches: FlowTest,
) => Promise<api.Flow[]>;

export interface Position {
  /** Identifies the agent's run. It changes with a restart, when the numbers begin again. */
  run: string;
  /** Number of the next flow. */
  next: number;
  /** The host's count of lost events up to here. */
  lost: number;
}

export interface PageRequest {
  query: api.FlowQuery;
  /** Where to continue; absent for the first page. */
  position?: Position | undefined;
  /** Number of the first flow that is not wanted. */
  end?: number | undefined;
}

export interface Page {
  flows: api.Flow[];
  position: Position;
  /** Number of all flows of the host so far. */
  seen: number;
  /** Flows that were overwritten before they were read, whether they match or not. */
  missed: number;
  /** Events that the host has lost in this part of the log. */
  lost: number;
  /** Only in the first page of a query with `last`: how many matching flows the host will return for that query. */
  found: number;
}

export class FlowPages {
  readonly #log: FlowLog;
  readonly #older: OlderDenials | undefined;
  readonly #began = new Date().toISOString();
  readonly #run = randomUUID();
  /** The count of lost events before flow number `at`, for each change. */
  readonly #losses = [{ at: -1, total: 0 }];
  #lost = 0;

  constructor(log: FlowLog, older?: OlderDenials) {
    this.#log = log;
    this.#older = older;
    log.onFlow.add(() => this.#noteLoss(log.seen - 1));
  }

  /**
   * Reads one page. `matches` is the compiled query of the request. A first page may begin with denials from the
   * history.
   */
  async read(request: PageRequest, matches: FlowTest, signal: AbortSignal): Promise<Page> {
    const { keptSince } = this;
    const page = await this.#readLog(request, matches, signal);
    const { last, since } = request.query;
    const count = Math.min((last ?? Infinity) - page.found, MAX_OLDER);
    const time = { start: since === undefined ? 0 : Date.parse(since), end: Date.parse(keptSince) };
    if (this.#older === undefined || request.position !== undefined || count <= 0 || time.start > time.end)
      return page;
    const before = flowTime(keptSince);
    const older = await this.#older(time, count, (flow) => flow.time < before && matches(flow));
    return {
      ...page,
      flows: [...older, ...page.flows],
      found: last === undefined ? 0 : page.found + older.length,
    };
  }

  /** From this time on, the log has all flows. */
  get keptSince(): string {
    const log = this.#log;
    const oldest = log.timeAt(log.oldest) ?? this.#began;
    // Events that waited in the kernel while the agent was down are older than its start.
    return log.oldest > 0 || oldest < this.#began ? oldest : this.#began;
  }

  async #readLog(
    { query, position, end }: PageRequest,
    matches: FlowTest,
    signal: AbortSignal,
  ): Promise<Page> {
    const log = this.#log;
    await setImmediate();
    const { seen } = log;
    this.#noteLoss(seen);
    const { found, ...start } = await this.#findStart(position, query, matches, signal);
    const from = Math.max(start.next, log.oldest);
    const stop = Math.min(end ?? seen, seen);
    const deadline = performance.now() + SLICE_MS;
    const flows: api.Flow[] = [];
    let next = from;
    while (next < stop && flows.length < PAGE_FLOWS) {
      const flow = log.at(next);
      if (flow !== undefined && matches(flow)) flows.push(flow);
      next = Math.min(log.after(next), stop);
      if (performance.now() > deadline) break;
    }
    const lost = Math.max(start.lost, this.#lostBefore(next));
    const counts = { seen, missed: from - start.next, lost: lost - start.lost, found };
    return { flows, position: { run: this.#run, next, lost }, ...counts };
  }

  /**
   * Returns where a page begins: at `position`, or for a first page at the oldest flow that `last` and `since` select.
   */
  async #findStart(
    position: Position | undefined,
    query: api.FlowQuery,
    matches: FlowTest,
    signal: AbortSignal,
  ): Promise<{ next: number; lost: number; found: number }> {
    const log = this.#log;
    if (position !== undefined)
      return { ...(position.run === this.#run ? position : { next: 0, lost: 0 }), found: 0 };
    if (query.last === 0) return { next: log.seen, lost: log.lost, found: 0 };
    const { found, next: oldest } = await this.#findLast(query.last, matches, signal);
    let next = oldest;
    const since = query.since === undefined ? '' : flowTime(query.since);
    while (next < log.seen && (log.timeAt(next) ?? '') < since) next = log.after(next);
    return { next, lost: this.#lostBefore(next - 1), found };
  }

  /** Searches backwards for the oldest of the last matching flows. */
  async #findLast(
    last: number | undefined,
    matches: FlowTest,
    signal: AbortSignal,
  ): Promise<{ next: number; found: number }> {
    const log = this.#log;
    if (last === undefined) return { next: log.oldest, found: 0 };
    let [next, found, deadline] = [log.seen, 0, performance.now() + SLICE_MS];
    while (next > log.oldest && found < last) {
      next = log.before(next);
      const flow = log.at(next);
      if (flow !== undefined && matches(flow)) found++;
      if (performance.now() < deadline) continue;
      await setImmediate(undefined, { signal });
      deadline = performance.now() + SLICE_MS;
    }
    return { next, found };
  }

  #noteLoss(at: number): void {
    if (this.#log.lost === this.#lost) return;
    this.#lost = this.#log.lost;
    if (this.#losses.push({ at, total: this.#lost }) > MAX_LOSSES) this.#losses.shift();
  }

  #lostBefore(number: number): number {
    return (this.#losses.findLast(({ at }) => at <= number) ?? this.#losses[0]!).total;
  }
}
