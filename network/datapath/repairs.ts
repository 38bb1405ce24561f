/**
 * Other programs, such as network managers, can delete weir's devices, routes and BPF programs at any time, which cuts
 * containers off. This file schedules the checks that notice this, and the repairs.
 *
 * Each `Part`, such as the devices of containers or the tunnel to other hosts, can list its faults and repair itself.
 * It gets a background task that checks it every 30 seconds and after each change of the host's network, and that
 * repeats a failed repair until it succeeds.
 */
import type { Supervisor, Task } from '../../base/core/index.ts';

/** The polling interval. Linux reports changes of links, addresses and routes, but not that a program was detached. */
const CHECK_MS = 30_000;
const MAX_RETRY_MS = 5_000;

export interface Part {
  /** What `repair` does, for "cannot <name>". */
  name: string;
  /** Returns one line for each difference that breaks traffic or policy. Changes nothing. */
  faults(): string[];
  /** Repairs the part. Calls do not overlap. */
  repair(): void | Promise<void>;
  /**
   * Set if `repair` must run after each change of the host's links, addresses or routes, even if `faults` reports
   * nothing.
   */
  followsHost?: boolean;
}

export interface Repair {
  /** Runs the repair soon, also without a fault. */
  request(): void;
  /** Resolves when a repair in progress has ended. */
  stop(): Promise<void>;
}

export class Repairs {
  readonly #supervisor: Supervisor;
  readonly #parts = new Map<Part, Task>();
  /** Parts whose repair was requested, or has failed. */
  readonly #due = new Set<Part>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  add(part: Part): Repair {
    const task = this.#supervisor.start({
      name: part.name,
      // Traffic depends on the repair, so `weir status` reports a failure, not a warning, if it keeps failing.
      isVital: true,
      afterMs: CHECK_MS,
      everyMs: CHECK_MS,
      maxRetryMs: MAX_RETRY_MS,
      run: () => this.#run(part),
    });
    this.#parts.set(part, task);
    return {
      request: () => {
        this.#due.add(part);
        task.wake();
      },
      stop: () => {
        this.#parts.delete(part);
        return task.stop();
      },
    };
  }

  /** Checks all parts soon. Call it after the host's network has changed. */
  noteChange(): void {
    for (const [part, task] of this.#parts) {
      if (part.followsHost === true) this.#due.add(part);
      task.wake();
    }
  }

  /** Returns the present faults of all parts, and starts their repair. */
  faults(): string[] {
    return [...this.#parts].flatMap(([part, task]) => {
      const faults = part.faults();
      if (faults.length > 0) task.wake();
      return faults;
    });
  }

  async close(): Promise<void> {
    await Promise.all([...this.#parts.values()].map((task) => task.stop()));
    this.#parts.clear();
  }

  async #run(part: Part): Promise<void> {
    if (!this.#due.delete(part) && part.faults().length === 0) return;
    try {
      await part.repair();
    } catch (error) {
      this.#due.add(part);
      throw error;
    }
  }
}
