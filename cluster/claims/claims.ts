/**
 * Two hosts of a cluster must never give out the same container address, or use one identity number (the number by
 * which policy knows a set of container labels) for different labels. But containers must also start while the shared
 * store is down. So each host reserves addresses and numbers in advance, and then uses them without any communication.
 * This file makes, checks and releases these reservations, which are called "claims".
 *
 * A "range" is the name of a resource that hosts divide, such as a subnet. There are two kinds of claim:
 * - A host alone holds one "part" of a range: a block of a subnet's addresses, or a block of identity numbers. The
 *   claim is a key in etcd that only one host can create. For example, a host claims 10.77.0.32/27 of the subnet
 *   10.77.0.0/16 by creating "claims/10.77.0.0/16 10.77.0.32/27" with its ID and name. If another host was faster, it
 *   tries another part.
 * - Several hosts hold a whole range together, as long as all of them claim it with the same value. That is a "share".
 *   For example, all hosts with the same labels share the range "identity 8388608", with a hash of the labels as the
 *   value. Hosts also use shares to record that they have containers on a network.
 *
 * A host lists its claims on its own disk too, so that it can start without etcd. `confirm` compares both lists.
 */
import { KeyedLock, Listeners } from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';

export interface ClaimsOptions {
  /** This host's own store, on its disk. */
  local: Store;
  /** The store of the cluster, in etcd. */
  shared: Store;
  /** The ID of this host. It differs between hosts, and stays the same when a host restarts. */
  id: string;
  /** Name of this host, for messages on other hosts. */
  name: string;
  log: Log;
}

/** The value of a claim's key: the ID and the name of the host that has the claim. */
export interface Claim {
  id: string;
  name: string;
}

/** The key prefix in the shared store. "RANGE PART" follows. */
export const SHARED = 'claims/';
/** The key prefix in the local store. The range follows, and the value lists this host's parts of it. */
const LOCAL = 'cluster/claims/';

export class Claims {
  readonly #options: ClaimsOptions;
  /** Parts of this host, by range. */
  readonly #partsByRange = new Map<string, string[]>();
  readonly #lock = new KeyedLock();
  /**
   * Whether `confirm` has succeeded. Until then, the local list of parts may be outdated, for example on a disk that
   * was restored from a backup, and other hosts may have claimed these parts.
   */
  isConfirmed = false;
  /** The number of shares that `confirm` has given up, because another host holds the same range with another value. */
  lostShares = 0;
  /** Called after each operation that may have changed the parts or `isConfirmed`. */
  readonly onChange = new Listeners();
  /** Whether this host is leaving the cluster. `share` and `reserve` then claim nothing. */
  #isLeaving = false;

  constructor(options: ClaimsOptions) {
    this.#options = options;
  }

  /** Restores the claims from before a restart. */
  async load(): Promise<void> {
    for (const { key, value } of await this.#options.local.list(LOCAL))
      this.#partsByRange.set(key.slice(LOCAL.length), value as string[]);
  }

  /** Returns this host's parts of a range, in the order of their claims. */
  of(range: string): readonly string[] {
    return this.#partsByRange.get(range) ?? [];
  }

  /** Returns the ranges with this prefix of which this host has parts. */
  ranges(prefix: string): string[] {
    return [...this.#partsByRange.keys()].filter((range) => range.startsWith(prefix));
  }

  /** Whether the value of a claim's key names this host. */
  isOwn(claim: unknown): boolean {
    return (claim as Claim | undefined)?.id === this.#options.id;
  }

  /** Whether this host shares a range with this value. */
  isShared(range: string, value: string): boolean {
    return this.of(range).includes(this.#sharePart(value));
  }

  /**
   * Claims a whole range together with all hosts that claim it with the same value, which has no spaces. Resolves to false
   * if a host has it with another value, and rejects if the shared store is not reachable. Durable when it resolves.
   */
  share(range: string, value: string): Promise<boolean> {
    return this.#serialized(async () => {
      if (this.#isLeaving) return false;
      if (this.of(range).length > 0) return this.isShared(range, value);
      const part = this.#sharePart(value);
      if (!(await this.#createShare(range, part))) return false;
      await this.#saveParts(range, [part]);
      return true;
    });
  }

  /**
   * Claims the first free part of `candidates`. Resolves to undefined if there is none, and rejects if the shared store is
   * not reachable. Durable when it resolves.
   */
  claim(range: string, candidates: Iterable<string>): Promise<string | undefined> {
    return this.#serialized(async () => {
      const { shared, id } = this.#options;
      const prefix = `${SHARED}${range} `;
      const entries = await shared.list(prefix);
      const taken = new Map(entries.map(({ key, value }) => [key.slice(prefix.length), value as Claim]));
      const isFree = (part: string): boolean =>
        // A part is a candidate if it is not in this host's list, and no other host has its key.
        !this.of(range).includes(part) && (taken.get(part)?.id ?? id) === id;
      for (const part of inRandomizedOrder(candidates, isFree)) {
        // A part that is taken here has this host's ID: an earlier claim has succeeded, but its response was lost.
        if (!taken.has(part) && !(await this.#create(range, part))) continue;
        await this.#saveParts(range, [...this.of(range), part]);
        return part;
      }
      return undefined;
    });
  }

  /** Claims a part in advance if `isNeeded` returns true, unless the host is leaving the cluster. */
  async reserve(range: string, candidates: Iterable<string>, isNeeded: () => boolean): Promise<void> {
    const isWanted = (): boolean => !this.#isLeaving && isNeeded();
    // The generator runs only after earlier claims have ended, so it checks again whether a part is still needed.
    function* wanted(): Generator<string> {
      if (isWanted()) yield* candidates;
    }
    if (isWanted()) await this.claim(range, wanted());
  }

  /** Returns the names of the other hosts that have parts of a range, also if they are switched off. */
  async otherOwners(range: string): Promise<string[]> {
    const { shared, id } = this.#options;
    const claims = (await shared.list(`${SHARED}${range} `)).map(({ value }) => value as Claim);
    return [...new Set(claims.filter((claim) => claim.id !== id).map(({ name }) => name))].toSorted();
  }

  /** Returns the name of the host that has claimed a part. */
  async ownerOf(range: string, part: string): Promise<string | undefined> {
    const entry = await this.#options.shared.get(`${SHARED}${range} ${part}`);
    return (entry?.value as Claim | undefined)?.name;
  }

  /**
   * Releases the parts of a range for which `isUnused` returns true, the newest first. As soon as `isUnused` has
   * confirmed a part, the method `of` no longer returns it. Rejects if the shared store is not reachable; this host
   * then keeps the parts that are not released yet.
   */
  release(range: string, isUnused: (part: string) => boolean = () => true): Promise<void> {
    return this.#serialized(async () => {
      const { local, shared, id } = this.#options;
      for (const part of this.of(range).toReversed()) {
        if (!isUnused(part)) continue;
        const key = `${SHARED}${range} ${part}`;
        const owner = (await shared.get(key))?.value as Claim | undefined;
        if (!isUnused(part)) continue; // a container may have started meanwhile
        // The part is removed locally first, because another host can claim it as soon as the key is deleted.
        await this.#remove(range, part);
        if (owner?.id === id) await shared.delete(key);
      }
      if (this.of(range).length > 0) return;
      await local.delete(LOCAL + range);
      this.#partsByRange.delete(range);
    });
  }

  /** Allows new claims again after `releaseAll`. Call it if the host could not leave the cluster. */
  resume(): void {
    this.#isLeaving = false;
  }

  /** Releases all parts for which `isUnused` returns true, because the host leaves the cluster. */
  async releaseAll(isUnused?: (part: string) => boolean): Promise<void> {
    this.#isLeaving = true;
    const ranges = await this.#serialized(() => Promise.resolve([...this.#partsByRange.keys()]));
    for (const range of ranges) await this.release(range, isUnused);
  }

  /**
   * Claims parts of this host again that are missing in the shared store, for example after it was restored from an old
   * backup. Removes parts that another host has claimed in the meantime. Returns whether nothing was missing.
   */
  confirm(): Promise<boolean> {
    return this.#serialized(async () => {
      const { shared, id, log } = this.#options;
      const present = new Map((await shared.list(SHARED)).map(({ key, value }) => [key, value as Claim]));
      let isComplete = await this.#confirmShares(present);
      for (const [range, parts] of [...this.#partsByRange])
        for (const part of parts.filter((each) => !this.#isShare(each))) {
          const owner = present.get(`${SHARED}${range} ${part}`);
          if (owner?.id === id) continue;
          isComplete = false;
          if (owner === undefined && (await this.#create(range, part))) continue;
          log.error('another host has claimed a part of this host', { range, part, host: owner?.name ?? '' });
          await this.#remove(range, part);
        }
      this.isConfirmed = true;
      return isComplete;
    });
  }

  /** Confirms the shared ranges, and deletes what interrupted claims have left. Returns whether nothing was missing. */
  async #confirmShares(present: ReadonlyMap<string, Claim>): Promise<boolean> {
    const { shared, log } = this.#options;
    const ownShares = [...this.#partsByRange].flatMap(([range, [part = '']]) =>
      this.#isShare(part) ? { range, part } : [],
    );
    const keys = new Set(ownShares.map(({ range, part }) => `${SHARED}${range} ${part}`));
    for (const key of present.keys()) if (this.#isShare(key) && !keys.has(key)) await shared.delete(key);
    // A share's key is "claims/RANGE VALUE ID". Without the ID, all hosts that agree on the value give the same text.
    const values = new Set([...present.keys()].map(withoutLastWord));
    let isComplete = true;
    for (const { range, part } of ownShares) {
      const prefix = `${SHARED}${range} `;
      const isPresent = present.has(prefix + part);
      isComplete &&= isPresent;
      if (isPresent && [...values].filter((each) => each.startsWith(prefix)).length === 1) continue;
      if (await this.#createShare(range, part, () => this.#loseShare(range, part))) continue;
      log.error('another host has claimed a part of this host', { range });
    }
    return isComplete;
  }

  /**
   * Writes this host's share, and withdraws it if another host has the range with another value. It writes before it
   * reads, so that of two hosts with different values at least one sees the other. Returns whether this host has the
   * share afterwards. `onConflict` runs before the withdrawal.
   */
  async #createShare(range: string, part: string, onConflict?: () => Promise<void>): Promise<boolean> {
    const { shared, id, name } = this.#options;
    const prefix = `${SHARED}${range} `;
    await shared.put(prefix + part, { id, name } satisfies Claim);
    const value = withoutLastWord(prefix + part);
    if ((await shared.list(prefix)).every(({ key }) => withoutLastWord(key) === value)) return true;
    await onConflict?.();
    await shared.delete(prefix + part);
    return false;
  }

  #loseShare(range: string, part: string): Promise<void> {
    this.lostShares++;
    return this.#remove(range, part);
  }

  /**
   * Returns the part that stands for this host's share: the value and the host's ID. So each host has its own key in a
   * shared range, which is released and evicted like any other part.
   */
  #sharePart(value: string): string {
    return `${value} ${this.#options.id}`;
  }

  #isShare(partOrKey: string): boolean {
    return partOrKey.endsWith(this.#sharePart(''));
  }

  /** Runs one change after the other, because each depends on the result of the previous one. */
  #serialized<T>(task: () => Promise<T>): Promise<T> {
    return this.#lock.run('', () => task().finally(() => this.onChange.emit()));
  }

  #create(range: string, part: string): Promise<boolean> {
    const { shared, id, name } = this.#options;
    return shared.create(`${SHARED}${range} ${part}`, { id, name } satisfies Claim);
  }

  /**
   * Removes a part from this host. That takes effect before it is stored, so that no container gets an address of the
   * part in the meantime.
   */
  async #remove(range: string, part: string): Promise<void> {
    const parts = this.of(range).filter((other) => other !== part);
    this.#partsByRange.set(range, parts);
    await this.#saveParts(range, parts);
  }

  async #saveParts(range: string, parts: string[]): Promise<void> {
    await this.#options.local.put(LOCAL + range, parts);
    this.#partsByRange.set(range, parts);
  }
}

function withoutLastWord(key: string): string {
  return key.slice(0, key.lastIndexOf(' '));
}

/**
 * Yields all free parts: the first one, then random ones from a selection that doubles in size each time. So hosts that
 * claim parts at the same time rarely collide, and need few attempts.
 */
function* inRandomizedOrder(
  candidates: Iterable<string>,
  isFree: (part: string) => boolean,
): Generator<string> {
  const choice: string[] = [];
  const take = (): string => choice.splice(Math.floor(Math.random() * choice.length), 1)[0]!;
  let size = 1;
  for (const part of candidates) {
    if (isFree(part)) choice.push(part);
    if (choice.length < size) continue;
    yield take();
    size *= 2;
  }
  while (choice.length > 0) yield take();
}
