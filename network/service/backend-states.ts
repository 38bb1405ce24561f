/**
 * Keeps the health of the backends of services, which decides whether a backend gets new connections. The state of a
 * container comes from Docker, and that of an address given with `--backend` from health-check.ts. The states are
 * stored, so that a restarted agent knows which backends are unusable before Docker answers and before the first check.
 */
import { describeError, KeyedLock, type Log } from '../../base/core/index.ts';
import type { Records } from './contract.ts';

/** Only `healthy` backends take new connections. */
export type BackendState = 'healthy' | 'starting' | 'unhealthy' | 'paused' | 'stopping';

const PREFIX = 'services/states/';

export class BackendStates {
  readonly #records: Records;
  readonly #log: Log;
  /** The state of each backend that is not `healthy`. */
  readonly #unusable = new Map<string, BackendState>();
  /** Keeps the writes for one key in order. */
  readonly #writes = new KeyedLock();

  constructor(records: Records, log: Log) {
    this.#records = records;
    this.#log = log;
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#records.list(PREFIX))
      this.#unusable.set(key.slice(PREFIX.length), value as BackendState);
  }

  /** Returns the state of a backend. `key` is a container id, or the key of a health check. */
  get(key: string): BackendState {
    return this.#unusable.get(key) ?? 'healthy';
  }

  /** Whether any backend is starting or stopping. */
  get isChanging(): boolean {
    return [...this.#unusable.values()].some((state) => state === 'starting' || state === 'stopping');
  }

  /** Sets the state of a backend, and returns whether it has changed. Does not wait until it is stored. */
  set(key: string, state: BackendState): boolean {
    if (this.get(key) === state) return false;
    if (state === 'healthy') this.#unusable.delete(key);
    else this.#unusable.set(key, state);
    void this.#writes.run(key, () => this.#store(key));
    return true;
  }

  /** Removes the states of all backends other than `keys`, which are those that still exist. */
  deleteOthers(keys: ReadonlySet<string>): void {
    // `healthy` is the default, so setting it deletes the record.
    for (const key of this.#unusable.keys()) if (!keys.has(key)) this.set(key, 'healthy');
  }

  /** Stores a state. If that fails, a restarted agent begins with the old state and corrects it after some seconds. */
  async #store(key: string): Promise<void> {
    const state = this.get(key);
    try {
      if (state === 'healthy') await this.#records.delete(PREFIX + key);
      else await this.#records.put(PREFIX + key, state);
    } catch (error) {
      this.#log.debug('cannot store the state of a backend', { backend: key, reason: describeError(error) });
    }
  }
}
