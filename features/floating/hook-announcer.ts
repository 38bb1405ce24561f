/**
 * Moves a floating address, a service's IP address that can change hosts, to this host by running the user's program.
 * This is `weir floating add --announce hook`, for clouds, where the program typically moves the address through the
 * provider's API. The setting `floating-hook` names the program, which is called as "PROGRAM add ADDRESS" or "PROGRAM
 * remove ADDRESS".
 *
 * This file schedules the calls: those for one address do not overlap, and failed ones are repeated.
 */
import { backoffMs, type Clock, describeError, type Log } from '../../base/core/index.ts';
import type { Announcer } from './announcer.ts';
import type { HookAction } from './run-hook.ts';

const FIRST_RETRY_MS = 1_000;
const MAX_RETRY_MS = 60_000;

export interface HookAnnouncerOptions {
  call: (action: HookAction, address: string) => Promise<void>;
  clock: Clock;
  log: Log;
  /** Called when a call has ended. */
  onEnded: () => void;
}

interface Calls {
  /** The action that is wanted now. A running call may still have the previous one. */
  action: HookAction;
  /** The time of the next call, or Infinity while nothing is left to do. */
  dueAt: number;
  isRunning: boolean;
  /** Whether the last finished call was a successful `add`. */
  isAdded: boolean;
  failure?: { reason: string; count: number } | undefined;
}

export class HookAnnouncer implements Announcer {
  /** Number of failed calls. */
  failures = 0;
  readonly #options: HookAnnouncerOptions;
  readonly #byAddress = new Map<string, Calls>();

  constructor(options: HookAnnouncerOptions) {
    this.#options = options;
  }

  start(address: string): void {
    this.#request(address, 'add');
  }

  pause(address: string): void {
    const calls = this.#byAddress.get(address);
    if (calls?.action !== 'add') return;
    calls.dueAt = Infinity;
    calls.failure = undefined;
  }

  stop(address: string): void {
    this.#request(address, 'remove');
  }

  run(): void {
    for (const [address, calls] of this.#byAddress)
      if (!calls.isRunning && calls.dueAt <= this.#options.clock.now()) void this.#call(address, calls);
  }

  /**
   * Returns true from a successful `add` until `remove` has been tried. Other hosts see this host as a holder for that
   * long. When that ends, the next holder runs `add` again, in case this host's `remove` has undone its first one.
   */
  isAnnounced(address: string): boolean {
    return this.#byAddress.get(address)?.isAdded === true;
  }

  failureOf(address: string): Calls['failure'] {
    return this.#byAddress.get(address)?.failure;
  }

  /** Returns whether a call for the address is running or scheduled. */
  isBusy(address: string): boolean {
    const calls = this.#byAddress.get(address);
    return calls !== undefined && (calls.isRunning || calls.dueAt < Infinity);
  }

  #request(address: string, action: HookAction): void {
    const calls = this.#byAddress.get(address) ?? { action, dueAt: 0, isRunning: false, isAdded: false };
    if (calls.action !== action) calls.failure = undefined;
    calls.action = action;
    calls.dueAt = this.#options.clock.now();
    this.#byAddress.set(address, calls);
  }

  async #call(address: string, calls: Calls): Promise<void> {
    const { action } = calls;
    calls.isRunning = true;
    calls.dueAt = Infinity;
    try {
      await this.#options.call(action, address);
      calls.failure = undefined;
      calls.isAdded = action === 'add';
    } catch (error) {
      this.#fail(calls, describeError(error));
      calls.isAdded = false;
    }
    calls.isRunning = false;
    if (calls.action === 'remove' && calls.dueAt === Infinity) this.#byAddress.delete(address);
    this.#options.onEnded();
  }

  #fail(calls: Calls, reason: string): void {
    const { clock, log } = this.#options;
    const count = (calls.failure?.count ?? 0) + 1;
    this.failures++;
    log[count === 1 ? 'warn' : 'debug']('the hook has failed, trying again', { reason });
    calls.failure = { reason, count };
    // The delay doubles with each failure. A request that came during the call stays due at once.
    calls.dueAt = Math.min(calls.dueAt, clock.now() + backoffMs(count, FIRST_RETRY_MS, MAX_RETRY_MS));
  }
}
