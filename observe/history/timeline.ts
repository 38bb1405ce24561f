/**
 * Records which time a host's history of traffic covers: when it begins, and its gaps. `weir top` and other queries
 * report both, so that a user can tell missing data from no traffic. A gap is a time in which the agent was stopped, in
 * which events were missed, or whose file is damaged. Times are milliseconds since 1970.
 */
import { Listeners } from '../../base/core/index.ts';
import type { api } from '../../base/core/index.ts';
import type { Coverage } from '../seen-connection.ts';
import type { Span } from './period-files.ts';

/** With more gaps than this, the two closest ones are merged. */
const MAX_GAPS = 100;
/** Gaps with the same reason are merged if they are at most this far apart. */
const NEAR_MS = 5_000;

type Gap = Span & Pick<api.Gap, 'reason'>;

/** The covered time, as durations instead of dates, because the clocks of hosts may differ. */
export type CoveredTime = Omit<api.ObservedTime, 'node'>;

export interface SavedTimeline {
  started: number;
  /** Totals before this time were deleted for lack of room. */
  evictedUntil: number;
  /** All files are complete up to this time. */
  savedUntil: number;
  gaps: Gap[];
}

export class Timeline {
  started: number;
  evictedUntil = 0;
  /** Called when the gaps have changed. */
  readonly onChange = new Listeners();
  /** The gaps, the oldest first. */
  #gaps: Gap[] = [];

  constructor(now: number) {
    this.started = now;
  }

  /**
   * Continues the timeline that was saved before a restart. The time from the last save until `end`, when the current
   * process started, becomes a gap.
   */
  restore({ started, evictedUntil, savedUntil, gaps }: SavedTimeline, end: number): void {
    if (![started, evictedUntil, savedUntil].every(Number.isFinite)) throw new Error('a time is missing');
    for (const gap of [...gaps, { start: savedUntil, end, reason: 'stopped' } as const]) this.add(gap);
    [this.started, this.evictedUntil] = [Math.min(started, this.started), evictedUntil];
  }

  saved(savedUntil: number): SavedTimeline {
    return { started: this.started, evictedUntil: this.evictedUntil, savedUntil, gaps: this.#gaps };
  }

  /** Records a gap, or extends a nearby one with the same reason. */
  add({ start, end, reason }: Gap): void {
    if (!(end > start)) return;
    const near = this.#gaps.find(
      (gap) => gap.reason === reason && gap.start <= end + NEAR_MS && start <= gap.end + NEAR_MS,
    );
    if (near !== undefined) [near.start, near.end] = [Math.min(near.start, start), Math.max(near.end, end)];
    else this.#gaps = [...this.#gaps, { start, end, reason }].toSorted((a, b) => a.start - b.start);
    if (this.#gaps.length > MAX_GAPS) this.#joinClosest();
    this.onChange.emit();
  }

  expire(before: number): void {
    this.#gaps = this.#gaps.filter(({ end }) => end > before);
  }

  /**
   * Returns the covered time and its gaps. It begins at the start of the history, or at the latest of `limits` if that
   * is later. Each limit is a time before which data is missing, with the reason.
   */
  covered(limits: readonly Coverage[], now: number): CoveredTime {
    const { since, reason } = [...limits, { since: this.started, reason: 'started' } as const].reduce(
      (a, b) => (b.since > a.since ? b : a),
    );
    const secondsOf = (ms: number): number => Math.max(0, Math.round(ms / 1000));
    const gaps = this.#gaps
      .filter(({ start, end }) => end > since && start <= now)
      .map((gap) => ({ ...gap, start: Math.max(gap.start, since) }))
      .map((gap) => ({
        secondsAgo: secondsOf(now - gap.start),
        seconds: Math.max(1, secondsOf(gap.end - gap.start)),
        reason: gap.reason,
      }));
    return { seconds: secondsOf(now - since), reason, gaps };
  }

  #joinClosest(): void {
    const distances = this.#gaps.slice(1).map(({ start }, at) => start - this.#gaps[at]!.end);
    const at = distances.indexOf(Math.min(...distances));
    const [second] = this.#gaps.splice(at + 1, 1);
    this.#gaps[at]!.end = Math.max(this.#gaps[at]!.end, second!.end);
  }
}
