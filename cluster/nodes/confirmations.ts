/**
 * Lets a command wait until its change is in force on the other hosts of the cluster. For example, the start of a
 * container waits until the other hosts have it in their datapaths, so that they accept its first packets.
 *
 * Each host "confirms" its progress in the key "applied/NAME" in etcd, the shared store: the revisions up to which it
 * has applied the policy and the containers of other hosts. A host reads the others' keys only while it waits, so that
 * traffic does not grow with the square of the number of hosts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Changes, distantTimeout, Listeners, monotonicClock } from '../../base/core/index.ts';
import type { Entry, Store, Watch, WatchEvent } from '../../base/kvstore/index.ts';

/** What is in force on a host. */
export interface Applied {
  /** Revision of the shared store up to which containers of other hosts are in the datapath. */
  containers: number;
  /** Revision of the policy. */
  policy: number;
}

export interface ConfirmationsOptions {
  store: Pick<Store, 'list' | 'watch' | 'roundTripMs'>;
  /** Name of this host. */
  node: string;
  /** Writes an entry to the shared store that is deleted if this host disappears. */
  put: (key: string, value: unknown) => Promise<void>;
  /** Returns the number of hosts. */
  count: () => number;
}

/** Which hosts have to confirm a change, and for how long to wait for them. */
export interface Awaited {
  /** Called repeatedly while waiting, because hosts can disappear. */
  hosts: () => readonly string[];
  timeoutMs: number;
  signal?: AbortSignal;
}

const PREFIX = 'applied/';
/**
 * After a write, a host pauses for this time multiplied by the number of hosts, such as 200 ms with 100 hosts. So all
 * hosts together write at most 500 times a second.
 */
const PAUSE_MS = 2;
/** Interval for checking whether the awaited hosts still exist. */
const CHECK_MS = 500;
const READ_MS = 1_000;

export class Confirmations {
  readonly #options: ConfirmationsOptions;
  /** Last known state of each host. */
  readonly #appliedByHost = new Map<string, Applied>();
  #appliedHere: Applied = { containers: 0, policy: 0 };
  #written: Applied | undefined;
  readonly #changes = new Changes();
  /** The number of running calls of `wait`. The watch is open while there is one. */
  #waiting = 0;
  #watch: Watch | undefined;
  /** Called when `publish` has something to write. */
  readonly onReport = new Listeners();

  constructor(options: ConfirmationsOptions) {
    this.#options = options;
  }

  /** Sets what is in force on this host. */
  report(change: Partial<Applied>): void {
    const own = { ...this.#appliedHere, ...change };
    if (own.containers === this.#appliedHere.containers && own.policy === this.#appliedHere.policy) return;
    this.#appliedHere = own;
    this.onReport.emit();
  }

  /**
   * Writes what was reported, if it has changed. Resolves when the next write is allowed, or when `signal` aborts.
   * Rejects if the store is not reachable.
   */
  async publish(signal?: AbortSignal): Promise<void> {
    const own = this.#appliedHere;
    if (own === this.#written) return;
    const { put, node, count } = this.#options;
    await put(PREFIX + node, own);
    this.#written = own;
    await sleep(PAUSE_MS * count(), undefined, { ref: false, ...(signal && { signal }) }).catch(() => {});
  }

  /**
   * Returns what is in force on each host. If the store does not answer in time, returns the last known state.
   */
  async read(): Promise<ReadonlyMap<string, Applied>> {
    const found = this.#options.store.list(PREFIX).catch(() => []);
    const entries = await Promise.race([
      found,
      sleep(distantTimeout(READ_MS, this.#options.store.roundTripMs), [], { ref: false }),
    ]);
    for (const entry of entries) this.#set(entry);
    return new Map([...this.#appliedByHost, [this.#options.node, this.#appliedHere]]);
  }

  /**
   * Resolves when a change is in force on all awaited hosts, or on timeout. Returns the hosts on which it is not. The
   * change is given by its kind (`what`) and its revision.
   */
  async wait(what: keyof Applied, revision: number, { hosts, ...limits }: Awaited): Promise<string[]> {
    const missing = (): string[] => this.missing(what, revision, hosts());
    if (missing().length === 0) return [];
    const end = monotonicClock.now() + limits.timeoutMs;
    this.#open();
    try {
      for (let isReached = false; !isReached;) {
        const remainingMs = end - monotonicClock.now();
        const timeoutMs = Math.min(remainingMs, CHECK_MS);
        isReached = await this.#changes.until(() => missing().length === 0, timeoutMs, limits.signal);
        if (remainingMs <= CHECK_MS || limits.signal?.aborted === true) break;
      }
      return missing();
    } finally {
      this.#close();
    }
  }

  /** Returns those of `hosts` that had not confirmed a change at the last `read` or `wait`. */
  missing(what: keyof Applied, revision: number, hosts: readonly string[]): string[] {
    return hosts.filter(
      (host) => (this.#appliedByHost.get(host)?.[what] ?? 0) < revision && host !== this.#options.node,
    );
  }

  #open(): void {
    if (this.#waiting++ === 0)
      this.#watch = this.#options.store.watch(PREFIX, (event) => this.#follow(event));
  }

  #close(): void {
    if (--this.#waiting > 0) return;
    this.#watch?.close();
    this.#watch = undefined;
  }

  #follow(event: WatchEvent): void {
    if (event.type === 'resync') for (const entry of event.entries) this.#set(entry);
    else if (event.type === 'put') this.#set(event.entry);
    this.#changes.notify();
  }

  #set({ key, value }: Entry): void {
    const { containers, policy } = (value ?? {}) as Partial<Applied>;
    if (typeof containers !== 'number' || typeof policy !== 'number') return;
    this.#appliedByHost.set(key.slice(PREFIX.length), { containers, policy });
  }
}
