/**
 * Stores the "ranges" of `weir floating add`, and the service that each address is reserved for. A range is a named
 * pool of floating addresses: IP addresses that belong to services, and move to another host when one fails.
 *
 * This host's local store has all entries, so reading needs no etcd. In a cluster, it is a copy of the shared store
 * (etcd), where changes use compare-and-swap, so that two hosts cannot give one address to different services. The keys
 * are "floating/ranges/NAME" and "floating/addresses/ADDRESS".
 *
 * In the shared store, a deleted entry stays as the tombstone `{}`. So if a host has an entry whose key the shared
 * store lacks, that entry was not deleted: it is new, or the store has lost it. The host then writes it there.
 */
import { isDeepStrictEqual } from 'node:util';
import { KeyedLock, Listeners, tryAddress } from '../../base/core/index.ts';
import type { Operation, Store } from '../../base/kvstore/index.ts';
import { byAddress, contains, isRange, type Range } from './range.ts';

export const PREFIX = 'floating/';
const RANGES = `${PREFIX}ranges/`;
const ADDRESSES = `${PREFIX}addresses/`;
/**
 * A key that the local store has while other hosts share the ranges. If this host leaves the cluster, those hosts keep
 * the ranges, and `load` deletes them here.
 */
const HAS_OTHER_HOSTS = 'node/shares-floating';

/**
 * The service that an address is reserved for. The network is given by name, because Compose recreates it with another
 * ID.
 */
export interface Reservation {
  network: string;
  service: string;
}

/** A change of one entry. Without a value, it deletes the entry. */
export interface Change {
  key: string;
  value?: Range | Reservation;
}

export function rangeKey(name: string): string {
  return RANGES + name;
}

export function addressKey(address: string): string {
  return ADDRESSES + address;
}

export class FloatingTable {
  /** Called after a change is stored on this host. */
  readonly onChange = new Listeners();
  readonly #local: Store;
  readonly #shared: Store | undefined;
  readonly #changes = new KeyedLock();
  readonly #entries = new Map<string, Range | Reservation>();
  #ranges: Range[] = [];
  #reservations = new Map<string, Reservation>();
  #hasOtherHosts = false;

  /** `shared` is undefined on a single host. */
  constructor(local: Store, shared?: Store) {
    this.#local = local;
    this.#shared = shared;
  }

  /**
   * Reads the local store. A host that has left a cluster with other hosts forgets the ranges, or two hosts would
   * answer for an address.
   */
  async load(): Promise<void> {
    const entries = await this.#local.list(PREFIX);
    this.#hasOtherHosts = (await this.#local.get(HAS_OTHER_HOSTS)) !== undefined;
    if (this.#shared !== undefined || !this.#hasOtherHosts) return this.#set(entries.map(readChange));
    await this.#local.apply([...entries.map(({ key }) => ({ delete: key })), { delete: HAS_OTHER_HOSTS }]);
    this.#hasOtherHosts = false;
  }

  /** Records whether other hosts use the ranges too. */
  async noteOtherHosts(hasOtherHosts: boolean): Promise<void> {
    if (hasOtherHosts === this.#hasOtherHosts) return;
    await this.#local.apply([
      hasOtherHosts ? { put: HAS_OTHER_HOSTS, value: true } : { delete: HAS_OTHER_HOSTS },
    ]);
    this.#hasOtherHosts = hasOtherHosts;
  }

  /** The ranges, sorted by name. */
  get ranges(): readonly Range[] {
    return this.#ranges;
  }

  /** The reservations by address, in ascending order. */
  get reservations(): ReadonlyMap<string, Reservation> {
    return this.#reservations;
  }

  range(name: string): Range | undefined {
    return this.#ranges.find((range) => range.name === name);
  }

  rangeOf(address: string): Range | undefined {
    return this.#ranges.find((range) => contains(range, address));
  }

  /**
   * Synchronizes both stores: copies the shared store's entries to this host, and writes this host's entries that the
   * shared store lacks. Rejects if the shared store is not reachable.
   */
  compare(): Promise<void> {
    return this.change(() => []);
  }

  /**
   * Stores the changes that `decide` returns for the present entries. Calls it again if another host was faster. Rejects
   * with its error, or if the shared store is not reachable.
   */
  change(decide: () => readonly Change[]): Promise<void> {
    return this.#changes.run('', async () => {
      const shared = this.#shared;
      if (shared === undefined) return this.#store(decide());
      for (let isDone = false; !isDone;) {
        const entries = await shared.list(PREFIX);
        await this.#store(entries.map(readChange));
        const revisions = new Map(entries.map(({ key, revision }) => [key, revision]));
        const missing = [...this.#entries].flatMap(([key, value]) =>
          revisions.has(key) ? [] : { key, value },
        );
        // Entries that the shared store lacks are written first. `decide` runs in a later round, on the complete table.
        const isWritten = await this.#write(shared, missing.length > 0 ? missing : decide(), revisions);
        isDone = isWritten && missing.length === 0;
      }
    });
  }

  /** Writes changes to both stores. Stops and returns false at the first entry that another host has changed. */
  async #write(
    shared: Store,
    changes: readonly Change[],
    revisions: ReadonlyMap<string, number>,
  ): Promise<boolean> {
    for (const change of changes) {
      if (!(await shared.compareAndSwap(change.key, change.value ?? {}, revisions.get(change.key) ?? 0)))
        return false;
      await this.#store([change]);
    }
    return true;
  }

  /** Applies changes to the local store and to memory, and notifies the listeners. Skips those that change nothing. */
  async #store(all: readonly Change[]): Promise<void> {
    const changes = all.filter(({ key, value }) => !isDeepStrictEqual(this.#entries.get(key), value));
    if (changes.length === 0) return;
    await this.#local.apply(
      changes.map(({ key, value }): Operation => (value ? { put: key, value } : { delete: key })),
    );
    this.#set(changes);
    this.onChange.emit();
  }

  #set(changes: readonly Change[]): void {
    for (const { key, value } of changes)
      if (value === undefined) this.#entries.delete(key);
      else this.#entries.set(key, value);
    this.#ranges = [...this.#entries.values()].filter(isRange).toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const reserved = [...this.#entries].flatMap(([key, value]) =>
      isReservation(value) ? [[key.slice(ADDRESSES.length), value] as const] : [],
    );
    this.#reservations = new Map(reserved.toSorted(([a], [b]) => byAddress(a, b)));
  }
}

/** Converts a stored entry to a change. An entry that is not valid counts as deleted. */
export function readChange({ key, value }: { key: string; value: unknown }): Change {
  if (isRange(value) && key === rangeKey(value.name)) return { key, value };
  const address = tryAddress(key.slice(ADDRESSES.length));
  return isReservation(value) && key === addressKey(address ?? '') ? { key, value } : { key };
}

export function isReservation(value: unknown): value is Reservation {
  const { network, service }: Partial<Reservation> = value ?? {};
  return typeof network === 'string' && typeof service === 'string';
}
