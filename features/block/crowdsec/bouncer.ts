/** Keeps the list `crowdsec` equal to the bans of CrowdSec. While that cannot be reached, the known bans stay. */
import { type api, describeError, type Log, UserError } from '../../../base/core/index.ts';
import { CROWDSEC_LIST } from '../block-lists.ts';
import { bootSeconds, untilAfter } from '../boot-time.ts';
import { Entries, EntryCollector } from '../entries.ts';
import type { ListStore } from '../list-store.ts';
import { type Ban, listBans, type LocalApi, pullDecisions } from './local-api.ts';

/** The stream can miss a change, as when CrowdSec gets a new database, or another bouncer has the same key. */
const FULL_PULL_SECONDS = 900;
/**
 * The stream selects decisions by the time of their creation, and so skips those that the database had not yet stored at
 * the last poll. They are found by their ID at this interval, and when a series of many new bans ends.
 */
const CATCH_UP_SECONDS = 10;
const MANY_BANS = 20;
/** CrowdSec 1.4 sends all bans for that, so each one lengthens the interval. */
const SECONDS_PER_BAN = 0.005;
/** The two clocks round differently. */
const SLACK_SECONDS = 2;

export interface BouncerOptions {
  api: LocalApi;
  store: Pick<ListStore, 'update' | 'lists'>;
  log: Log;
  /** Returns seconds, for the intervals. Default: those since the boot. */
  clock?: () => number;
}

export class Bouncer {
  readonly #options: BouncerOptions;
  /** When all bans have to be read again. */
  #fullPullAt = 0;
  #catchUpAt = 0;
  /** The highest IDs at the last two catch-ups. The next one starts at the older: rows may be stored out of order. */
  #ids: readonly [number, number] = [Infinity, Infinity];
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

  /** Returns false if a ban has ended early: the stream does not tell whether its address has another one. */
  async #pullChanges(signal: AbortSignal): Promise<boolean> {
    const { added, deleted } = await pullDecisions(this.#options.api, false, signal);
    const isBusy = added.length >= MANY_BANS;
    if (this.#wasBusy && !isBusy) this.#catchUpAt = 0;
    this.#wasBusy = isBusy;
    const [bans, now] = [this.#bans(), bootSeconds()];
    if (deleted.some(({ prefix }) => bans.until(prefix) > now + SLACK_SECONDS)) return false;
    await this.#add(added);
    return true;
  }

  async #catchUp(signal: AbortSignal): Promise<void> {
    const [older, newer] = this.#ids;
    const bans = await listBans(this.#options.api, older, signal);
    await this.#add(bans ?? []);
    this.#ids = [newer, Math.max(newer, highestId(bans ?? []))];
    const needless = bans?.filter(({ id }) => id <= older).length ?? Infinity;
    this.#catchUpAt =
      this.#now + Math.min(Math.max(CATCH_UP_SECONDS, needless * SECONDS_PER_BAN), FULL_PULL_SECONDS);
  }

  async #pullAll(signal: AbortSignal): Promise<void> {
    const { api } = this.#options;
    const bans = (await listBans(api, 0, signal)) ?? (await this.#streamAll(signal));
    const all = toEntries(bans);
    await this.#update(() => all).catch(async (error: unknown) => {
      // unbans need no room
      if (error instanceof UserError) await this.#update((former) => former.without(former.without(all)));
      throw error;
    });
    // a new database starts with low IDs
    const highest = highestId(bans);
    this.#ids = [Math.min(this.#ids[0], highest), Math.min(this.#ids[1], highest)];
    this.#fullPullAt = this.#now + FULL_PULL_SECONDS;
  }

  /** Bans that were deleted are in the second list, so two empty ones are an error. */
  async #streamAll(signal: AbortSignal): Promise<Ban[]> {
    const { added, deleted } = await pullDecisions(this.#options.api, true, signal);
    if (added.length + deleted.length === 0 && this.#bans().size > 0)
      throw new Error('it has no decisions at all, as after an error of its database');
    return added;
  }

  /** Writes nothing if the list has them all. */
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
