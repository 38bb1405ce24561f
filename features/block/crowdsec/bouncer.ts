/**
 * CrowdSec is a separate program that detects attacks, and bans their source addresses. It relies on clients, called
 * bouncers, to enforce the bans. This one keeps weir's block list `crowdsec` equal to them, so that the host drops
 * those sources' packets. While CrowdSec is unreachable, the known bans stay in force.
 *
 * CrowdSec's stream of decisions reports what has changed since the last request, but it can miss changes. So the
 * bouncer combines three queries. Each poll reads the stream. About every 10 s, a catch-up requests the bans above a
 * known ID. Every 15 minutes, after an error, and when a ban is lifted early, a full pull replaces the whole list.
 *
 * Example: ban 41 is created just before a poll, but reaches CrowdSec's database after it. The stream never reports it.
 * The next catch-up requests `/v1/decisions` with `id_gt=40`, and finds it.
 */
import { type api, describeError, type Log, UserError } from '../../../base/core/index.ts';
import { CROWDSEC_LIST } from '../block-lists.ts';
import { bootSeconds, untilAfter } from '../boot-time.ts';
import { Entries, EntryCollector } from '../entries.ts';
import type { ListStore } from '../list-store.ts';
import { type Ban, listBans, type LocalApi, pullDecisions } from './local-api.ts';

/**
 * The interval of full pulls. The stream can miss a change, as when CrowdSec gets a new database, or another bouncer
 * has the same key.
 */
const FULL_PULL_SECONDS = 900;
/**
 * The stream selects decisions by the time of their creation, and so skips those that the database had not yet stored at
 * the last poll. They are found by their ID at this interval, and when a series of many new bans ends.
 */
const CATCH_UP_SECONDS = 10;
/** The number of new bans in one poll from which it counts as part of such a series. */
const MANY_BANS = 20;
/**
 * CrowdSec 1.4 ignores `id_gt`, and answers a catch-up with all its bans. To limit that load, the time until the next
 * catch-up is at least this much for each ban in the answer that was not requested.
 */
const SECONDS_PER_BAN = 0.005;
/** The tolerance when expiry times are compared, because CrowdSec and weir round differently. */
const SLACK_SECONDS = 2;

export interface BouncerOptions {
  api: LocalApi;
  store: Pick<ListStore, 'update' | 'lists'>;
  log: Log;
  /** Returns the time in seconds, to measure the intervals. Default: the seconds since boot. */
  clock?: () => number;
}

export class Bouncer {
  readonly #options: BouncerOptions;
  /** The time of the next full pull. */
  #fullPullAt = 0;
  #catchUpAt = 0;
  /**
   * The highest ban IDs at the last two catch-ups. The next catch-up requests the bans above the older ID, because
   * CrowdSec may store a ban with a lower ID after one with a higher ID. They are Infinity until the first full pull.
   */
  #ids: readonly [number, number] = [Infinity, Infinity];
  /** Whether the last poll brought at least `MANY_BANS` new bans. */
  #wasBusy = false;
  #problem: string | undefined = 'no response yet';

  constructor(options: BouncerOptions) {
    this.#options = options;
  }

  /** Applies the changes since the last call. Never rejects: the status has the reason. */
  async poll(signal: AbortSignal): Promise<void> {
    try {
      if (this.#now >= this.#fullPullAt || !(await this.#pullChanges(signal))) await this.#pullAll(signal);
      else if (this.#now >= this.#catchUpAt) await this.#catchUp(signal);
      this.#problem = undefined;
    } catch (error) {
      const reason = describeError(error);
      if (reason !== this.#problem && !signal.aborted)
        this.#options.log.warn('cannot follow CrowdSec', { reason });
      this.#problem = reason;
      this.#fullPullAt = 0; // a lost response is not sent again
    }
  }

  status(): api.Component {
    const [{ url }, { size }] = [this.#options.api, this.#bans()];
    const bans = `${size} ${size === 1 ? 'ban' : 'bans'}`;
    if (this.#problem === undefined) return { state: 'ok', message: `${bans} from ${url}` };
    return {
      state: 'warning',
      message: `no decisions from ${url}: ${this.#problem}; ${bans} still in force`,
    };
  }

  get #now(): number {
    return (this.#options.clock ?? bootSeconds)();
  }

  #bans(): Entries {
    return this.#options.store.lists().get(CROWDSEC_LIST)?.entries ?? Entries.NONE;
  }

  /**
   * Applies the stream's changes. Returns false if a ban was lifted early, which needs a full pull: the stream does not
   * show whether the address has another ban.
   */
  async #pullChanges(signal: AbortSignal): Promise<boolean> {
    const { added, deleted } = await pullDecisions(this.#options.api, false, signal);
    const isBusy = added.length >= MANY_BANS;
    if (this.#wasBusy && !isBusy) this.#catchUpAt = 0;
    this.#wasBusy = isBusy;
    const [bans, now] = [this.#bans(), bootSeconds()];
    // The stream also reports bans that have simply expired. Only one that still has time left here was lifted early.
    if (deleted.some(({ prefix }) => bans.until(prefix) > now + SLACK_SECONDS)) return false;
    await this.#add(added);
    return true;
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    const [older, newer] = this.#ids;
    const bans = await listBans(this.#options.api, older, signal);
    await this.#add(bans ?? []);
    this.#ids = [newer, Math.max(newer, highestId(bans ?? []))];
    // Without `bans`, the server has only the stream, so the next catch-up gets the longest interval.
    const unrequestedCount = bans?.filter(({ id }) => id <= older).length ?? Infinity;
    this.#catchUpAt =
      this.#now + Math.min(Math.max(CATCH_UP_SECONDS, unrequestedCount * SECONDS_PER_BAN), FULL_PULL_SECONDS);
  }

  async #pullAll(signal: AbortSignal): Promise<void> {
    const { api } = this.#options;
    const bans = (await listBans(api, 0, signal)) ?? (await this.#streamAll(signal));
    const all = toEntries(bans);
    await this.#update(() => all).catch(async (error: unknown) => {
      // if the new bans exceed a limit, still remove the lifted ones
      if (error instanceof UserError) await this.#update((former) => former.without(former.without(all)));
      throw error;
    });
    // a new database starts with low IDs
    const highest = highestId(bans);
    this.#ids = [Math.min(this.#ids[0], highest), Math.min(this.#ids[1], highest)];
    this.#fullPullAt = this.#now + FULL_PULL_SECONDS;
  }

  /** Reads all bans from the stream. Deleted bans appear in `deleted`, so a response with two empty lists is an error. */
  async #streamAll(signal: AbortSignal): Promise<Ban[]> {
    const { added, deleted } = await pullDecisions(this.#options.api, true, signal);
    if (added.length + deleted.length === 0 && this.#bans().size > 0)
      throw new Error('it has no decisions at all, as after an error of its database');
    return added;
  }

  /** Adds the bans that are new or last longer than before. Writes nothing if there are none. */
  async #add(bans: readonly Ban[]): Promise<void> {
    const [known, now] = [this.#bans(), bootSeconds()];
    const fresh = bans.filter(
      ({ prefix, seconds }) => seconds > 0 && known.until(prefix) < now + seconds - SLACK_SECONDS,
    );
    if (fresh.length > 0) await this.#update((former) => former.union(toEntries(fresh)));
  }

  async #update(change: (former: Entries) => Entries): Promise<void> {
    await this.#options.store.update(CROWDSEC_LIST, ({ entries }) => ({
      entries: change(entries),
      scope: {},
    }));
  }
}

function highestId(bans: readonly Ban[]): number {
  return bans.reduce((highest, { id }) => Math.max(highest, id), 0);
}

function toEntries(bans: readonly Ban[]): Entries {
  const collector = new EntryCollector();
  for (const { prefix, seconds } of bans) if (seconds > 0) collector.add(prefix, untilAfter(seconds));
  return collector.finish();
}
