/**
 * Runs the agent's background tasks: timers, watchers, streams. A failed task is logged, reported in the status and
 * retried. It does not end the process.
 */
import { SharedTimers } from './aligned-delay.ts';
import { backoffMs } from './backoff.ts';
import { describeError } from './errors.ts';
import type { Log } from './log.ts';

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 60_000;
/** The maximum number of consecutive runs that are skipped because `inputs` are unchanged. */
const MAX_SKIPPED = 9;

export interface TaskOptions {
  /** What the task does, for "cannot <name>": "collect unused identities". */
  name: string;
  /**
   * Runs the task once; runs do not overlap. May return the delay of the next run in ms, in place of `everyMs`. A long run,
   * such as one that follows a stream, calls `works` to clear an earlier failure from the status before it ends.
   */
  run(signal: AbortSignal, works: () => void): void | number | Promise<void | number>;
  /** Delay of the first run. Default: 0. */
  afterMs?: number;
  /**
   * Time between the end of a run and the next one. A delay that repeats is shortened by `alignedDelay`, unless the task was
   * woken. Default: the task ends after the first successful run.
   */
  everyMs?: number;
  /**
   * Returns the values that a run depends on, such as the `count` of an event, or undefined if the task has work in any case.
   * While they are identical to those before the last successful run, nine of ten runs are skipped, except after
   * `wake`. Needs `everyMs`.
   */
  inputs?: () => readonly unknown[] | undefined;
  /** Longest delay between retries, which start at 100 ms and double each time. Default: one minute. */
  maxRetryMs?: number;
  /** Whether traffic or policy depends on the task. If it keeps failing, the status is a failure, not a warning. */
  isVital?: boolean;
}

export interface Task {
  /** Starts the next run now, or right after the current one. */
  wake(): void;
  /** Aborts the signal and resolves when the current run has ended. Idempotent. */
  stop(): Promise<void>;
}

/** A task whose last run failed. */
export interface FailingTask {
  name: string;
  reason: string;
  /** Failed runs since the last successful one. */
  failures: number;
  isVital?: true;
}

export class Supervisor {
  readonly #log: Log;
  readonly #tasks = new Set<SupervisedTask>();
  readonly #timers = new SharedTimers();
  #rejections = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Starts a task. It runs until it ends, or until `Task.stop` or `stop` is called. */
  start(options: TaskOptions): Task {
    return new SupervisedTask(options, this.#log, this.#tasks, this.#timers);
  }

  /** Returns the tasks that wait for a retry. */
  get failing(): FailingTask[] {
    return [...this.#tasks].map((task) => task.failure).filter((failure) => failure !== undefined);
  }

  /** Number of unhandled promise rejections. Each is a bug. */
  get rejections(): number {
    return this.#rejections;
  }

  /** Handles the process event `unhandledRejection`. */
  noteRejection(reason: unknown): void {
    this.#rejections++;
    const stack = reason instanceof Error ? reason.stack : undefined;
    this.#log.error('bug: unhandled rejection', { reason: describeError(reason), stack });
  }

  /** Stops all tasks and resolves when their current runs have ended. */
  async stop(): Promise<void> {
    await Promise.all([...this.#tasks].map((task) => task.stop()));
  }
}

class SupervisedTask implements Task {
  readonly #options: TaskOptions;
  readonly #log: Log;
  /** The supervisor's set of running and waiting tasks. A task that has ended is added again when it is woken. */
  readonly #active: Set<SupervisedTask>;
  readonly #stopping = new AbortController();
  readonly #timers: SharedTimers;
  #cancel: (() => void) | undefined;
  #running: Promise<void> | undefined;
  #isWoken = false;
  /**
   * The delay that the task requested before the current run. If it requests the same again, it counts as periodic, and
   * shares its timer with other tasks (aligned-delay.ts).
   */
  #period: number | undefined;
  #failure: FailingTask | undefined;
  /** The inputs before the last run, and the number of runs that were skipped since. */
  #lastInputs: { inputs: readonly unknown[]; skipped: number } | undefined;

  constructor(options: TaskOptions, log: Log, active: Set<SupervisedTask>, timers: SharedTimers) {
    this.#options = options;
    this.#log = log;
    this.#active = active;
    this.#timers = timers;
    this.#period = options.afterMs ?? options.everyMs;
    this.#schedule(options.afterMs ?? 0);
  }

  get failure(): FailingTask | undefined {
    return this.#failure;
  }

  wake(): void {
    [this.#isWoken, this.#period, this.#lastInputs] = [true, undefined, undefined];
    if (this.#running === undefined) this.#schedule(0);
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#cancel?.();
    await this.#running;
    this.#active.delete(this);
  }

  #schedule(delayMs: number, isRepeated = false): void {
    if (this.#stopping.signal.aborted) return;
    this.#active.add(this);
    this.#cancel?.();
    const start = (): void => this.#run();
    if (isRepeated) this.#cancel = this.#timers.after(delayMs, start);
    else {
      const timer = setTimeout(start, delayMs);
      this.#cancel = () => clearTimeout(timer);
    }
  }

  /** Runs the task once. A synchronous run creates no promise, which would cost more than most runs do. */
  #run(): void {
    this.#cancel = undefined;
    this.#isWoken = false;
    try {
      const result = this.#isSkipped()
        ? undefined
        : this.#options.run(this.#stopping.signal, () => this.#clearFailure());
      if (result instanceof Promise)
        this.#running = result.then(
          (delayMs) => this.#succeed(delayMs),
          (error: unknown) => this.#fail(error),
        );
      else this.#succeed(result);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Returns whether to skip this run because the task's `inputs` are unchanged. Otherwise remembers the new inputs. */
  #isSkipped(): boolean {
    const inputs = this.#options.inputs?.();
    const last = this.#lastInputs;
    const isSame =
      last?.inputs.length === inputs?.length && last?.inputs.every((each, at) => each === inputs?.[at]);
    if (last !== undefined && isSame === true && last.skipped++ < MAX_SKIPPED) return true;
    this.#lastInputs = inputs && { inputs, skipped: 0 };
    return false;
  }

  /** Schedules the run after a successful one. `wanted` is the delay that the run has returned, if any. */
  #succeed(wanted: number | void): void {
    const next = wanted ?? this.#options.everyMs;
    this.#clearFailure();
    const isRepeated = next === this.#period;
    this.#period = this.#isWoken ? undefined : next;
    this.#continue(next, isRepeated);
  }

  #fail(error: unknown): void {
    this.#lastInputs = undefined;
    this.#continue(this.#stopping.signal.aborted ? undefined : this.#recordFailure(describeError(error)));
  }

  /** Schedules the next run. Without a delay, the task ends unless it was woken. */
  #continue(delayMs: number | undefined, isRepeated = false): void {
    this.#running = undefined;
    if (this.#isWoken) this.#schedule(0);
    else if (delayMs !== undefined) this.#schedule(delayMs, isRepeated);
    else this.#active.delete(this);
  }

  #clearFailure(): void {
    if (this.#failure !== undefined)
      this.#log.info('a background task works again', { task: this.#options.name });
    this.#failure = undefined;
  }

  /** Returns the delay of the retry. Only the first failure in a row is a warning; `weir status` shows the count. */
  #recordFailure(reason: string): number {
    const { name, isVital, maxRetryMs = MAX_RETRY_MS } = this.#options;
    const failures = (this.#failure?.failures ?? 0) + 1;
    this.#failure = { name, reason, failures, ...(isVital && { isVital }) };
    this.#log[failures === 1 ? 'warn' : 'debug'](`cannot ${name}, trying again`, { reason, failures });
    return backoffMs(failures, FIRST_RETRY_MS, maxRetryMs);
  }
}
