/** Keeps the list `crowdsec` equal to the bans of CrowdSec. While that cannot be reached, the known bans stay. */
import { type api, describeError, type Log } from '../../base/index.ts';
import { CROWDSEC_LIST } from '../block-lists.ts';
import { bootSeconds, untilAfter } from '../boot-time.ts';
import { Entries, EntryCollector } from '../entries.ts';
import type { ListStore } from '../list-store.ts';
import { type Ban, type LocalApi, pullDecisions } from './local-api.ts';

/** The stream can miss a change, as when CrowdSec gets a new database, or another bouncer has the same key. */
const FULL_PULL_SECONDS = 900;
/** The two clocks round differently. */
const SLACK_SECONDS = 2;

export interface BouncerOptions {
  api: LocalApi;
  store: Pick<ListStore, 'update' | 'lists'>;
  log: Log;
}

export class Bouncer {
  readonly #options: BouncerOptions;
  /** When all bans have to be read again. */
  #fullPullAt = 0;
  #problem: string | undefined = 'no response yet';

  constructor(options: BouncerOptions) {
    this.#options = options;
  }

  /** Applies the changes since the last call. Never rejects: the status has the reason. */
  async poll(signal: AbortSignal): Promise<void> {
    try {
      if (bootSeconds() >= this.#fullPullAt || !(await this.#pullChanges(signal)))
        await this.#pullAll(signal);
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

  #bans(): Entries {
    return this.#options.store.lists().get(CROWDSEC_LIST) ?? Entries.NONE;
  }

  /** Returns false if a ban has ended early: the stream does not tell whether its address has another one. */
  async #pullChanges(signal: AbortSignal): Promise<boolean> {
    const { api, store } = this.#options;
    const { added, deleted } = await pullDecisions(api, false, signal);
    const [bans, now] = [this.#bans(), bootSeconds()];
    if (deleted.some(({ prefix }) => bans.until(prefix) > now + SLACK_SECONDS)) return false;
    if (added.length > 0) await store.update(CROWDSEC_LIST, (former) => former.union(entriesOf(added)));
    return true;
  }

  async #pullAll(signal: AbortSignal): Promise<void> {
    const { api, store } = this.#options;
    const { added } = await pullDecisions(api, true, signal);
    await store.update(CROWDSEC_LIST, () => entriesOf(added));
    this.#fullPullAt = bootSeconds() + FULL_PULL_SECONDS;
  }
}

function entriesOf(bans: readonly Ban[]): Entries {
  const collector = new EntryCollector();
  for (const { prefix, seconds } of bans) if (seconds > 0) collector.add(prefix, untilAfter(seconds));
  return collector.finish();
}
