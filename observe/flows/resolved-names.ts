/**
 * Remembers which names each container has resolved to which addresses. So a flow or a suggested rule can show
 * `api.example.com` instead of the address that the container has connected to.
 */

/** The most names in all, and for one container. */
const CAPACITY = 20_000;
const PER_CONTAINER = 2_000;
/**
 * @limit flows | names that weir remembers for one address that a container has resolved | weir forgets the oldest. A
 * suggested or learned rule may lack it.
 */
const PER_ADDRESS = 100;
/** The least number of changes that are kept. They are needed only until the events before them have been read. */
const CHANGES = 1_024;
const NONE: string[] = [];

interface OfContainer {
  /** The names by address, the least recently resolved address first. */
  names: Map<string, string[]>;
  count: number;
  /** The address that was resolved last. */
  latest?: string;
}

/** An answer that has given an address another newest name. Times are CLOCK_MONOTONIC in nanoseconds. */
interface Change {
  container: string;
  address: string;
  former: string;
  time: bigint;
  /** The latest time of this change and all before it. Answers have two sources, so they are not quite in order. */
  latestTime: bigint;
}

/** Returns a new list that starts with `name`, within the limit for an address. */
function withFirst(name: string, others: readonly string[]): string[] {
  const names = [name];
  for (const other of others) if (other !== name && names.length < PER_ADDRESS) names.push(other);
  return names;
}

/**
 * Keeps names beyond their TTL, because programs continue to use an address, and beyond the end of their container,
 * because rules are suggested later. When a limit is reached, the oldest names are evicted.
 */
export class ResolvedNames {
  /** The names by container ID, starting with the container that has been idle the longest. */
  readonly #containers = new Map<string, OfContainer>();
  /** The container that is last in `#containers`. */
  #latest: OfContainer | undefined;
  #count = 0;
  readonly #changes: Change[] = [];

  /** `time` is that of the answer, as CLOCK_MONOTONIC in nanoseconds. Only `nameAt` needs it. */
  add(container: string, name: string, addresses: readonly string[], time?: bigint): void {
    if (addresses.length === 0) return;
    const ofContainer: OfContainer = this.#containers.get(container) ?? { names: new Map(), count: 0 };
    // Skip the move to the end if possible: it makes a small map allocate a new table.
    if (ofContainer !== this.#latest) this.#containers.delete(container);
    this.#containers.set(container, (this.#latest = ofContainer));
    for (const address of addresses) {
      const before = ofContainer.names.get(address) ?? NONE;
      const names = before[0] === name ? before : withFirst(name, before);
      if (names !== before) this.#addChange(container, address, before[0], time);
      if (address !== ofContainer.latest) ofContainer.names.delete(address);
      ofContainer.names.set((ofContainer.latest = address), names);
      ofContainer.count += names.length - before.length;
      this.#count += names.length - before.length;
    }
    while (ofContainer.count > PER_CONTAINER) this.#evictOldest(container);
    while (this.#count > CAPACITY) this.#evictOldest(this.#containers.keys().next().value!);
  }

  /**
   * Returns the names, the newest first. A later `add` replaces the list and does not modify it, so callers may keep it.
   */
  namesOf(container: string, address: string): string[] {
    return this.#containers.get(container)?.names.get(address) ?? NONE;
  }

  /** Returns the name that was the newest at a recent time, which is CLOCK_MONOTONIC in nanoseconds. */
  nameAt(container: string, address: string, time: bigint): string | undefined {
    const names = this.namesOf(container, address);
    let name = names[0];
    if (names.length < 2) return name;
    for (let at = this.#changes.length - 1; at >= 0 && this.#changes[at]!.latestTime > time; at--) {
      const change = this.#changes[at]!;
      if (change.time > time && change.address === address && change.container === container)
        name = change.former;
    }
    return name;
  }

  all(): { container: string; address: string; name: string }[] {
    return [...this.#containers].flatMap(([container, ofContainer]) =>
      [...ofContainer.names].flatMap(([address, names]) =>
        names.map((name) => ({ container, address, name })),
      ),
    );
  }

  #addChange(container: string, address: string, former: string | undefined, time: bigint | undefined): void {
    if (former === undefined || time === undefined) return;
    const last = this.#changes.at(-1)?.latestTime ?? time;
    const change = { container, address, former, time, latestTime: last > time ? last : time };
    if (this.#changes.push(change) >= 2 * CHANGES) this.#changes.splice(0, CHANGES);
  }

  #removeAddress(ofContainer: OfContainer, address: string): string[] {
    const names = ofContainer.names.get(address) ?? NONE;
    ofContainer.names.delete(address);
    ofContainer.count -= names.length;
    this.#count -= names.length;
    return names;
  }

  #evictOldest(container: string): void {
    const ofContainer = this.#containers.get(container)!;
    this.#removeAddress(ofContainer, ofContainer.names.keys().next().value!);
    if (ofContainer.count === 0) this.#containers.delete(container);
  }
}
