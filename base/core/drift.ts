/**
 * Another program or an administrator can change what weir has set up, for example by deleting a route or a socket.
 * weir would not notice, because each of its parts reports only the state that it remembers. This file finds and
 * repairs such drift: differences between the intended state and the real one.
 *
 * Each part of weir contributes a `Comparison`, which reads the real state again from Docker, the kernel, weir's store
 * or a proxy, and repairs it if it can. All run every 30 seconds and for each `weir status`, on one of two schedules:
 *
 * - `Drift` is patient, because a container that starts or stops causes short differences. A new one counts only if a
 *   second run finds it too. It is then repaired, and whatever remains after a third run appears in `weir status`.
 *   Example: the API socket is deleted. Its comparison reports that, and again 300 ms later. The repair listens again,
 *   and the log gets "repaired a difference".
 * - `PromptRepairs` is for devices, routes and programs, without which containers are cut off. It also runs after each
 *   change of the host's network, repairs without a second look, and retries until that succeeds. `weir status` shows
 *   the differences that it finds, before their repair.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Component } from './api.gen.ts';
import { describeError } from './errors.ts';
import type { Log } from './log.ts';
import type { Supervisor, Task } from './supervisor.ts';

/** The time between two runs of a comparison. Linux reports no event when, for example, a program is detached. */
export const COMPARE_MS = 30_000;

export interface Comparison {
  /** What is compared, for "cannot compare <name>": "published ports". */
  name: string;
  /** Returns one line for each difference, with its remedy. Changes nothing. Should end when the signal aborts. */
  differences(signal: AbortSignal): string[] | Promise<string[]>;
  /** Removes the differences that weir can remove itself. Calls do not overlap. */
  repair?(): void | Promise<void>;
  /** Whether a difference breaks traffic or policy. If it remains, the status is a failure, not a warning. */
  isVital?: boolean;
}

/** A comparison for `PromptRepairs`. It answers at once, and each of its differences breaks traffic or policy. */
export interface PromptComparison extends Omit<Comparison, 'isVital'> {
  /** What `repair` does, for "cannot <name>": "update the uplinks". */
  name: string;
  differences(): string[];
  repair(): void | Promise<void>;
  /** Whether `repair` must run after each change of the host's links, addresses or routes, even without a difference. */
  followsHost?: boolean;
}

export interface Repair {
  /** Runs the repair soon, also without a difference. */
  request(): void;
  /** Resolves when a repair in progress has ended. */
  stop(): Promise<void>;
}

export interface DriftTimes {
  /** A difference counts if it still exists after this time. A container that starts or stops causes shorter ones. */
  settleMs: number;
  /** `compare` resolves after this time at the latest. */
  waitMs: number;
  /** A comparison that takes longer than this is aborted and reported. */
  timeoutMs: number;
}

const TIMES: DriftTimes = { settleMs: 300, waitMs: 5_000, timeoutMs: 20_000 };
/** The longest delay before a prompt repair that has failed is tried again. */
const MAX_RETRY_MS = 5_000;
/** The number of differences that the status shows. It only counts the others. */
const SHOWN = 5;
/** The abort reason for a finished comparison. It is shared, because creating an error costs more than most comparisons. */
const ENDED = new Error('the comparison has ended');

export class Drift {
  readonly #comparisons: Comparison[] = [];
  readonly #log: Log;
  readonly #times: DriftTimes;
  readonly #running = new Map<Comparison, Promise<void>>();
  /** For each comparison, the differences that its last run could not repair. */
  readonly #remaining = new Map<Comparison, string[]>();
  /** The vital comparisons whose last result has differences. */
  readonly #broken = new Set<Comparison>();
  readonly #closing = new AbortController();
  #repaired = 0;

  constructor(log: Log, times: DriftTimes = TIMES) {
    this.#log = log;
    this.#times = times;
    setMaxListeners(0, this.#closing.signal); // one for each comparison
  }

  add(comparisons: readonly Comparison[]): void {
    this.#comparisons.push(...comparisons);
  }

  /**
   * Runs each comparison, or joins its current run, and repairs what differs. Never rejects. A run that is slow
   * continues after this has resolved, and the status has its previous result until then.
   */
  async compare(): Promise<void> {
    const runs = this.#comparisons.map((comparison) => this.#runOrJoin(comparison));
    await Promise.race([Promise.all(runs), sleep(this.#times.waitMs, undefined, { ref: false })]);
  }

  /** Returns the line of `weir status`, with the differences that the latest runs have left. */
  status(): Component {
    const brokenFirst = new Set([...this.#broken, ...this.#comparisons]);
    const lines = [...brokenFirst].flatMap((comparison) => this.#remaining.get(comparison) ?? []);
    const details = { differences: lines.length, repaired: this.#repaired };
    if (lines.length === 0)
      return { state: 'ok', message: 'no differences between configuration and host', details };
    const more = lines.length > SHOWN ? [`and ${lines.length - SHOWN} more, which the log has`] : [];
    const state = this.#broken.size > 0 ? 'failure' : 'warning';
    return { state, message: [...lines.slice(0, SHOWN), ...more].join('; '), details };
  }

  /** Aborts the current runs, and resolves when their repairs have ended. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#running.values());
  }

  #runOrJoin(comparison: Comparison): Promise<void> {
    const running =
      this.#running.get(comparison) ??
      this.#reconcile(comparison).then(
        (lines) => this.#finish(comparison, lines, comparison.isVital === true && lines.length > 0),
        (error: unknown) =>
          this.#finish(comparison, [`cannot compare ${comparison.name}: ${describeError(error)}`], false),
      );
    this.#running.set(comparison, running);
    return running;
  }

  /** Confirms and repairs the differences of a comparison. Resolves to those that remain. */
  async #reconcile(comparison: Comparison): Promise<string[]> {
    const first = await this.#differences(comparison);
    const known = this.#remaining.get(comparison) ?? [];
    // differences that the previous run has left need no second look
    const confirmed = first.every((line) => known.includes(line))
      ? first
      : await this.#confirm(comparison, first);
    if (confirmed.length === 0 || comparison.repair === undefined) return confirmed;
    try {
      await comparison.repair();
    } catch (error) {
      return [...confirmed, `cannot repair ${comparison.name}: ${describeError(error)}`];
    }
    const after = await this.#differences(comparison);
    for (const difference of confirmed.filter((line) => !after.includes(line))) {
      this.#repaired++;
      this.#log.warn('repaired a difference', { difference });
    }
    return confirmed.filter((line) => after.includes(line));
  }

  async #confirm(comparison: Comparison, lines: string[]): Promise<string[]> {
    await sleep(this.#times.settleMs, undefined, { signal: this.#closing.signal });
    return (await this.#differences(comparison)).filter((line) => lines.includes(line));
  }

  /** Rejects after the timeout, also if the comparison ignores its signal. */
  async #differences(comparison: Comparison): Promise<string[]> {
    this.#closing.signal.throwIfAborted();
    const { timeoutMs } = this.#times;
    const stop = new AbortController();
    const abort = (): void => stop.abort();
    const result = comparison.differences(stop.signal);
    if (Array.isArray(result)) return result;
    const timer = setTimeout(
      () => stop.abort(new Error(`no answer within ${timeoutMs / 1000} s`)),
      timeoutMs,
    );
    this.#closing.signal.addEventListener('abort', abort);
    try {
      const aborted = new Promise<never>((_resolve, reject) => {
        stop.signal.addEventListener('abort', () => reject(stop.signal.reason as Error));
      });
      return await Promise.race([aborted, result]);
    } finally {
      clearTimeout(timer);
      this.#closing.signal.removeEventListener('abort', abort);
      stop.abort(ENDED);
    }
  }

  #finish(comparison: Comparison, lines: string[], isBroken: boolean): void {
    this.#running.delete(comparison);
    if (this.#closing.signal.aborted) return;
    const known = this.#remaining.get(comparison) ?? [];
    for (const difference of lines.filter((line) => !known.includes(line)))
      this.#log.warn('found a difference', { difference });
    this.#remaining.set(comparison, lines);
    if (isBroken) this.#broken.add(comparison);
    else this.#broken.delete(comparison);
  }
}

/** Gives each comparison a task of the supervisor, which retries a repair that has failed. */
export class PromptRepairs {
  readonly #supervisor: Supervisor;
  readonly #tasks = new Map<PromptComparison, Task>();
  /** The comparisons whose repair was requested, or has failed. */
  readonly #due = new Set<PromptComparison>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  add(comparison: PromptComparison): Repair {
    const task = this.#supervisor.start({
      name: comparison.name,
      // Traffic depends on the repair, so `weir status` reports a failure, not a warning, if it keeps failing.
      isVital: true,
      afterMs: COMPARE_MS,
      everyMs: COMPARE_MS,
      maxRetryMs: MAX_RETRY_MS,
      run: () => this.#run(comparison),
    });
    this.#tasks.set(comparison, task);
    return {
      request: () => {
        this.#due.add(comparison);
        task.wake();
      },
      stop: () => {
        this.#tasks.delete(comparison);
        return task.stop();
      },
    };
  }

  /** Runs all comparisons soon. Call it after the host's network has changed. */
  noteChange(): void {
    for (const [comparison, task] of this.#tasks) {
      if (comparison.followsHost === true) this.#due.add(comparison);
      task.wake();
    }
  }

  /** Returns the present differences of all comparisons, and starts their repair. */
  differences(): string[] {
    return [...this.#tasks].flatMap(([comparison, task]) => {
      const differences = comparison.differences();
      if (differences.length > 0) task.wake();
      return differences;
    });
  }

  async close(): Promise<void> {
    await Promise.all([...this.#tasks.values()].map((task) => task.stop()));
    this.#tasks.clear();
  }

  async #run(comparison: PromptComparison): Promise<void> {
    if (!this.#due.delete(comparison) && comparison.differences().length === 0) return;
    try {
      await comparison.repair();
    } catch (error) {
      this.#due.add(comparison);
      throw error;
    }
  }
}
