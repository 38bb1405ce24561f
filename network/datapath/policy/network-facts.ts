/**
 * Detects whether the entries in the kernel's policy map are outdated because a network has changed.
 *
 * weir computes these entries from the rules, and from properties of the containers' networks (`Facts`). After a small
 * change, it computes only the entries that the change concerns (affected-subjects.ts). That is correct only if the
 * networks are still the same. So each computation reads the networks through a `snapshot`, which records what was
 * read, and `areCurrent` later compares that record with the networks as they are then.
 */
import type { PolicyContext } from '../../../policy/index.ts';

/**
 * Beyond this number of recorded networks, most of which have been deleted, the record is dropped and counts as
 * outdated.
 */
const MAX_NETWORKS = 1_000;

interface Facts {
  /** The network group. Containers of one group reach each other without rules. */
  group: number;
  /** Whether the network's containers reach each other only if rules allow it (`enable_icc=false`). */
  isClosed: boolean;
  /** Whether the network exists on all hosts of the cluster. */
  isSpanned: boolean;
  /** Whether containers of other connected weir clusters reach the network. */
  isMesh: boolean;
  /** Whether it is one of Docker's own bridges. */
  isBridge: boolean;
}

function isSame(a: Facts, b: Facts): boolean {
  return (
    a.group === b.group &&
    a.isClosed === b.isClosed &&
    a.isSpanned === b.isSpanned &&
    a.isMesh === b.isMesh &&
    a.isBridge === b.isBridge
  );
}

export class NetworkFacts {
  readonly #context: PolicyContext;
  /**
   * The properties that snapshots have read since `begin`, by network. Undefined if two snapshots have read different
   * ones.
   */
  #used: Map<string, Facts> | undefined;

  constructor(context: PolicyContext) {
    this.#context = context;
  }

  /** Forgets the earlier snapshots. Call it before all entries are computed anew. */
  begin(): void {
    this.#used = new Map();
  }

  /** Whether all properties that snapshots have read since `begin` are unchanged. */
  areCurrent(): boolean {
    return (
      this.#used !== undefined && [...this.#used].every(([name, used]) => isSame(used, this.#read(name)))
    );
  }

  /** Returns a context that reads each network only once, so that its answers do not change during a computation. */
  snapshot(): PolicyContext {
    const known = new Map<string, Facts>();
    const factsOf = (name: string): Facts =>
      known.get(name) ?? known.set(name, this.#readAndRecord(name)).get(name)!;
    return {
      ...this.#context,
      groupOf: (name) => factsOf(name).group,
      isClosed: (name) => factsOf(name).isClosed,
      isSpanned: (name) => factsOf(name).isSpanned,
      isMesh: (name) => factsOf(name).isMesh,
      isBridge: (name) => factsOf(name).isBridge,
    };
  }

  #readAndRecord(name: string): Facts {
    const facts = this.#read(name);
    if (!isSame(facts, this.#used?.get(name) ?? facts) || this.#used?.size === MAX_NETWORKS)
      this.#used = undefined;
    this.#used?.set(name, facts);
    return facts;
  }

  #read(name: string): Facts {
    const context = this.#context;
    return {
      group: context.groupOf(name),
      isClosed: context.isClosed?.(name) ?? false,
      isSpanned: context.isSpanned?.(name) ?? false,
      isMesh: context.isMesh?.(name) ?? false,
      isBridge: context.isBridge?.(name) ?? false,
    };
  }
}
