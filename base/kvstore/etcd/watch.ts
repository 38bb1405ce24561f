/**
 * Reports the changes of the keys under a prefix in etcd, so that a host learns what other hosts have written. The
 * watch survives outages: it continues after the last event. If etcd cannot deliver the changes since then, the watch
 * lists all entries again, and reports them as one `resync` event.
 */
import type { Namespace, Watcher } from 'etcd3';
import { backoffMs, describeError } from '../../core/index.ts';
import type { Log } from '../../core/index.ts';
import type { Entry, Watch, WatchEvent } from '../store.ts';
import { decodeEntry } from './entry.ts';
import { isTooLarge } from './failure.ts';

const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 1_000;
/**
 * The number of attempts to resume after the same revision. Then the watch lists all entries, because the next change
 * may be one that can never be delivered.
 */
const MAX_ATTEMPTS = 3;

export interface EtcdWatchOptions {
  keys: Namespace;
  prefix: string;
  onEvent: (event: WatchEvent) => void;
  list: () => Promise<{ entries: Entry[]; revision: number }>;
  /** Returns the latest revision, and as `history` the ID of the etcd cluster. */
  head: () => Promise<{ revision: number; history: string }>;
  onClose: () => void;
  log: Log;
}

export class EtcdWatch implements Watch {
  /** Whether etcd has accepted the watch, and the stream has not ended since. */
  isConnected = false;
  readonly #options: EtcdWatchOptions;
  #watcher: Watcher | undefined;
  /** The last delivered revision; undefined if all entries have to be listed. */
  #revision: number | undefined;
  /** Id of the etcd cluster. It changes when its data is restored. */
  #clusterId: string | undefined;
  /** Attempts to continue since the last event. */
  #attempts = 0;
  #retry: NodeJS.Timeout | undefined;
  /** Interruptions since the last event. */
  #interruptions = 0;
  #isClosed = false;

  constructor(options: EtcdWatchOptions) {
    this.#options = options;
  }

  start(fromRevision: number | undefined): void {
    this.#revision = fromRevision;
    void this.#run();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#stop();
    this.#options.onClose();
  }

  async #run(): Promise<void> {
    try {
      if (!(await this.#canContinue())) this.#revision = undefined;
      if (this.#revision === undefined) await this.#resync();
      if (!this.#isClosed) this.#listen(this.#revision ?? 0);
    } catch (error) {
      this.#restartLater(error);
    }
  }

  /**
   * Whether etcd can still deliver the changes after the last event. It may have been restored from a backup, or started
   * again empty.
   */
  async #canContinue(): Promise<boolean> {
    const before = this.#clusterId;
    const { revision, history } = await this.#options.head();
    this.#clusterId = history;
    if (this.#revision === undefined || this.#attempts >= MAX_ATTEMPTS) return false;
    return revision >= this.#revision && (before === undefined || before === history);
  }

  async #resync(): Promise<void> {
    const { entries, revision } = await this.#options.list();
    this.#deliver({ type: 'resync', entries, revision }, revision);
  }

  #listen(revision: number): void {
    const { keys, prefix } = this.#options;
    const watcher = keys
      .watch()
      .prefix(prefix)
      .startRevision(String(revision + 1))
      .watcher();
    this.#watcher = watcher;
    this.#attempts++;
    watcher
      .on('connected', () => (this.isConnected ||= this.#watcher === watcher))
      .on('put', (kv) => {
        const entry = decodeEntry(kv);
        this.#deliver({ type: 'put', entry }, entry.revision);
      })
      .on('delete', ({ key, mod_revision: at }) => {
        this.#deliver({ type: 'delete', key: key.toString(), revision: Number(at) }, Number(at));
      })
      // The watch is restarted here, because the client library would resume after the server's revision, and lose the
      // events that it has not received.
      .on('disconnected', (error) => {
        if (isTooLarge(error)) this.#revision = undefined;
        this.#restartLater(error);
      })
      .on('error', (error) => {
        // etcd has ended this watcher, so it must not be cancelled. That would stop the client's stream, and with it all
        // other watches.
        this.#watcher = undefined;
        this.#revision = undefined;
        this.#restartLater(error);
      });
  }

  #deliver(event: WatchEvent, revision: number): void {
    if (this.#isClosed) return;
    this.#revision = revision;
    this.#attempts = 0;
    this.#interruptions = 0;
    try {
      this.#options.onEvent(event);
    } catch (error) {
      this.#options.log.error('watcher failed', { prefix: this.#options.prefix, error: String(error) });
    }
  }

  /** Stops the watcher, and starts again after a delay that grows and has jitter. */
  #restartLater(reason: unknown): void {
    this.#stop();
    if (this.#isClosed) return;
    this.#options.log.debug('watch interrupted', {
      prefix: this.#options.prefix,
      reason: describeError(reason),
    });
    clearTimeout(this.#retry);
    const delayMs = backoffMs(++this.#interruptions, FIRST_RETRY_MS, MAX_RETRY_MS);
    this.#retry = setTimeout(() => void this.#run(), delayMs * (0.5 + Math.random())).unref();
  }

  #stop(): void {
    this.isConnected = false;
    const watcher = this.#watcher;
    this.#watcher = undefined;
    watcher?.removeAllListeners('put').removeAllListeners('delete').removeAllListeners('disconnected');
    watcher?.on('error', () => {});
    watcher?.cancel().catch(() => {});
  }
}
