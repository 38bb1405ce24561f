/** Remembers which names each container has resolved to which addresses. */

/** Limits on the number of names. */
const CAPACITY = 20_000;
const PER_CONTAINER = 2_000;
const PER_ADDRESS = 10;
const NONE: string[] = [];

interface OfContainer {
  /** By address, the least recently resolved first. */
  names: Map<string, string[]>;
  count: number;
}

/**
 * A name outlasts its TTL, because programs keep using an address, and its container, because rules are suggested
 * later. The oldest ones go when a limit is reached.
 */
export class ResolvedNames {
  /** By container ID, the one that has been silent the longest first. */
  readonly #containers = new Map<string, OfContainer>();
  #count = 0;

  add(container: string, name: string, addresses: readonly string[]): void {
    if (addresses.length === 0) return;
    const own = this.#containers.get(container) ?? { names: new Map(), count: 0 };
    this.#containers.delete(container);
    this.#containers.set(container, own);
    for (const address of addresses) {
      const before = this.#take(own, address);
      const names =
        before[0] === name ? before : [name, ...before.filter((each) => each !== name)].slice(0, PER_ADDRESS);
      own.names.set(address, names);
      own.count += names.length;
      this.#count += names.length;
    }
    while (own.count > PER_CONTAINER) this.#takeOldest(container);
    while (this.#count > CAPACITY) this.#takeOldest(this.#containers.keys().next().value!);
  }

  /** Returns the names, the newest first. The list never changes. */
  namesOf(container: string, address: string): string[] {
    return this.#containers.get(container)?.names.get(address) ?? NONE;
  }

  all(): { container: string; address: string; name: string }[] {
    return [...this.#containers].flatMap(([container, own]) =>
      [...own.names].flatMap(([address, names]) => names.map((name) => ({ container, address, name }))),
    );
  }

  #take(own: OfContainer, address: string): string[] {
    const names = own.names.get(address) ?? NONE;
    own.names.delete(address);
    own.count -= names.length;
    this.#count -= names.length;
    return names;
  }

  #takeOldest(container: string): void {
    const own = this.#containers.get(container)!;
    this.#take(own, own.names.keys().next().value!);
    if (own.count === 0) this.#containers.delete(container);
  }
}
