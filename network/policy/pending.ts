/**
 * Keeps what is needed to undo a policy change that was made with `--rollback`. Such a change is "pending": weir
 * restores the former rules unless the user confirms it in time, which protects against being locked out. The change
 * may cut a host off from etcd and from the administrator, so the rollback must not depend on either.
 *
 * The "record" (`Pending`) has the last confirmed policy and the time limit. The importing host writes it to etcd
 * before it writes the change. Each host stores its own copy (`Kept`), with the time at which it got the change, before
 * it enforces the change. The copy survives a restart and a reboot. rollback.ts acts on the deadline.
 *
 * For example, revision 7 of the policy is in force, and `weir policy import --rollback 60s` creates revision 8. Unless
 * `weir policy confirm` follows within 60 s, the rules of revision 7 return as revision 9. A host that cannot reach
 * etcd restores them from its own copy.
 */
import { Listeners, UserError } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { POLICY_KEY, type PolicyState, readLargeState } from './state.ts';
import { readFileSync } from 'node:fs';
import { monotonicClock, systemClock } from '../../base/core/index.ts';

export const PENDING_KEY = 'policy/pending';

export interface Pending {
  /** The last confirmed policy. */
  previous: PolicyState;
  /** The last of the unconfirmed revisions. */
  revision: number;
  seconds: number;
}

/** This host's copy of the record, with the time at which its countdown began. */
export type Kept = Pending & { start: Moment };

export interface PendingOptions {
  records: {
    get(key: string): Promise<{ value: unknown } | undefined>;
    put(key: string, value: unknown): Promise<unknown>;
    delete(key: string): Promise<unknown>;
  };
  /** Returns the current time. Default: the clocks of the host. */
  now?: () => Moment;
}

export class PendingChange {
  /** Called when a deadline is set. */
  readonly onDeadline = new Listeners();
  readonly #records: PendingOptions['records'];
  readonly #now: () => Moment;
  #shared: Store | undefined;
  #kept: Kept | undefined;
  /** The record of the change that this host is making. */
  #announced: Pending | undefined;

  constructor({ records, now = currentMoment }: PendingOptions) {
    this.#records = records;
    this.#now = now;
  }

  /** This host's copy of the record. It may outlive its change; see `covers`. */
  get kept(): Kept | undefined {
    return this.#kept;
  }

  /** The time until the rollback; 0 if it is over, or if there is no record. */
  get remainingMs(): number {
    if (this.#kept === undefined) return 0;
    return Math.max(0, this.#kept.seconds * 1000 - elapsedMs(this.#kept.start, this.#now()));
  }

  async load(): Promise<void> {
    const kept = (await this.#records.get(PENDING_KEY))?.value as Kept | undefined;
    if (kept === undefined) return;
    this.#kept = { ...kept, start: inThisBoot(kept.start, this.#now()) };
    // A full disk must not keep the agent from starting, and the stored start time stays valid.
    if (kept.start.boot !== this.#kept.start.boot) await this.#keep(this.#kept).catch(() => undefined);
  }

  /** Sets the cluster's store (etcd), through which the hosts exchange the record. */
  share(store: Store): void {
    this.#shared = store;
  }

  /** Whether a policy waits for a confirmation, and this host has the record that is needed to roll it back. */
  covers({ rollbackTo }: PolicyState): boolean {
    return rollbackTo !== undefined && rollbackTo === this.#kept?.previous.revision;
  }

  /** Whether a policy has not been confirmed in time. */
  isOverdue(state: PolicyState): boolean {
    return this.covers(state) && this.remainingMs === 0;
  }

  /**
   * Throws UserError POLICY_PENDING if a change is pending. A further change without a rollback would either confirm
   * the pending one, or be lost with it.
   * @error POLICY_PENDING An earlier change was made with `--rollback`, and is neither confirmed nor rolled back yet.
   * weir refuses a further change without `--rollback`, because that would either confirm the earlier change or be
   * undone with it. Run `weir policy confirm` or `weir policy rollback` first, or add `--rollback` to the new change
   * too.
   */
  async requireNone(current: PolicyState): Promise<void> {
    await this.follow(current);
    if (!this.covers(current)) return;
    throw new UserError('POLICY_PENDING', `revision ${current.revision} is not confirmed yet`, {
      hint: 'run `weir policy confirm` or `weir policy rollback` first, or add --rollback to this change too',
    });
  }

  /** Publishes the record for the revision after `current`. Returns the revision that a rollback restores. */
  async announce(current: PolicyState, seconds: number): Promise<number> {
    await this.follow(current);
    const { revision, rules } = (this.covers(current) && this.#kept?.previous) || current;
    this.#announced = { previous: { revision, rules }, revision: current.revision + 1, seconds };
    if (this.#shared !== undefined) await publish(this.#shared, this.#announced);
    return revision;
  }

  /** Stores the record of a policy that is about to be enforced, and starts its countdown. Idempotent. */
  async follow(state: PolicyState): Promise<void> {
    const { revision, rollbackTo } = state;
    if (rollbackTo === undefined || (this.covers(state) && this.#kept?.revision === revision)) return;
    const published = await readPending((await this.#shared?.get(PENDING_KEY))?.value);
    const found = [published, this.#announced, this.#kept].find(
      (each) => each?.previous.revision === rollbackTo,
    );
    if (found !== undefined) await this.#keep({ ...found, revision, start: this.#now() });
  }

  /** Deletes this host's copy. */
  async forget(): Promise<void> {
    this.#kept = undefined;
    await this.#records.delete(PENDING_KEY);
  }

  /** Deletes the record of a change that has ended from the shared store. Never rejects: a leftover has no effect. */
  async withdraw(revision: number): Promise<void> {
    const found = await this.#shared?.get(PENDING_KEY).catch(() => undefined);
    if ((found?.value as Partial<Pending> | undefined)?.revision !== revision) return;
    await this.#shared?.delete(PENDING_KEY).catch(() => undefined);
  }

  async #keep(kept: Kept): Promise<void> {
    await this.#records.put(PENDING_KEY, kept);
    this.#kept = kept;
    this.onDeadline.emit();
  }
}

/**
 * Writes the record to the shared store. Writes nothing if another host has created this revision meanwhile: the change
 * is then planned again.
 */
async function publish(shared: Store, pending: Pending): Promise<void> {
  const found = await shared.get(PENDING_KEY);
  const latest = (await shared.get(POLICY_KEY))?.value as Partial<PolicyState> | undefined;
  if ((latest?.revision ?? 0) >= pending.revision) return;
  if (!(await shared.compareAndSwap(PENDING_KEY, pending, found?.revision ?? 0)))
    await publish(shared, pending);
}

async function readPending(value: unknown): Promise<Pending | undefined> {
  const { previous: stored, revision, seconds } = (value ?? {}) as Partial<Pending>;
  const previous = await readLargeState(stored);
  if (previous === undefined || typeof revision !== 'number' || typeof seconds !== 'number') return undefined;
  return { previous, revision, seconds };
}

// A point in time that can be stored, and that stays valid if the clock is set or the host reboots.

/** A reading of both clocks, in milliseconds. `sinceBoot` has a meaning only with the same `boot`. */
export interface Moment {
  boot: string;
  sinceBoot: number;
  wall: number;
}

export function currentMoment(): Moment {
  const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  return { boot, sinceBoot: monotonicClock.now(), wall: systemClock.now() };
}

/** Returns the milliseconds between two moments, and never less than 0. Across a reboot it has to use the wall clock. */
export function elapsedMs(start: Moment, now: Moment): number {
  return Math.max(0, start.boot === now.boot ? now.sinceBoot - start.sinceBoot : now.wall - start.wall);
}

/** Returns the same start for the present boot, so that later changes of the wall clock do not move it. */
export function inThisBoot(start: Moment, now: Moment): Moment {
  const elapsed = elapsedMs(start, now);
  return { boot: now.boot, sinceBoot: now.sinceBoot - elapsed, wall: now.wall - elapsed };
}
