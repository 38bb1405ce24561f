/**
 * Writes and compares the sets with `bounds` of one `NftTable` (table.ts). They hold the address lists of the host
 * firewall, and can be so large that writing or listing one takes seconds. So both happen in parts, between which the
 * caller can do other work.
 *
 * For example, `writePart` is called until the set `office` is complete. Until then, the empty set `office-incomplete`
 * exists too, so that a later process does not trust a half-written set. The set is "staged" until a rule uses it.
 * Afterwards only a summary is kept (set-summary.ts), with which `isDamaged` and `comparePart` find changes.
 */
import { finish, type Steps } from '../../core/index.ts';
import { appendRule, flushChain, type Step, type TableName } from './nftables-write.ts';
import { matchesKernel, SetSummary, summarize } from './set-summary.ts';
import { addBounds, createSet, deleteSet, type Elements, type NftSet } from './sets.ts';
import { encodeChain, incompleteMark, type NftChain, NOTHING } from './table-content.ts';

/**
 * One transaction for a whole set would need too much memory: if any process listens to changes of nf_tables, the
 * kernel holds a page for each element until the transaction ends.
 */
const MESSAGES_PER_PART = 5;

/** The table that has the sets. */
interface Table {
  name(): TableName;
  /** Returns the table's record of the sets that the kernel has, which `writePart` updates. */
  sets(): Map<string, Elements>;
  /** Writes one transaction. */
  write(...steps: Step[]): void;
  /** Whether the kernel's set has all of these keys. */
  hasElements(set: string, keys: Buffer[]): boolean;
  /** Called after each transaction that has only added elements to a staged set. */
  onPart(): void;
}

/** Methods throw KernelError. */
export class BoundedSets {
  readonly #table: Table;
  /** The summaries of the sets that were written or compared, by name. */
  readonly #summaries = new Map<string, SetSummary>();
  /** The rest of each set that `writePart` has begun. */
  readonly #unwritten = new Map<string, { steps: Iterator<Step>; summary: SetSummary }>();
  /** The rest of each comparison that `comparePart` has to do. */
  readonly #postponed = new Map<string, Steps<void>>();
  /** The sets that the next repair has to replace. */
  readonly #differing = new Set<string>();

  constructor(table: Table) {
    this.#table = table;
  }

  /** Writes the next part of a set. Returns false, and writes nothing, if the set is complete. */
  writePart(set: NftSet): boolean {
    const { name } = set;
    if (this.#isComplete(name)) return false;
    const sets = this.#table.sets();
    const rest = sets.has(name) ? this.#unwritten.get(name) : undefined;
    this.#unwritten.delete(name); // after a failure, the set begins anew
    if (rest === undefined) {
      this.#begin(set);
      return true;
    }
    const part = nextPart(rest.steps);
    if (part.length === MESSAGES_PER_PART) {
      this.#table.write(...part);
      this.#table.onPart();
      this.#unwritten.set(name, rest);
    } else {
      this.#table.write(...part, deleteSet(incompleteMark(name)));
      sets.delete(incompleteMark(name));
      this.#summaries.set(name, rest.summary);
    }
    return true;
  }

  /** Lets the next `writePart` of these half-written sets begin anew. */
  restartWrites(isOutdated: (set: string) => boolean): void {
    for (const set of this.#unwritten.keys()) if (isOutdated(set)) this.#unwritten.delete(set);
  }

  /**
   * Replaces a set that rules use, a large one in parts. A flush would need a page for each element, and a set can only
   * be deleted together with its rules.
   */
  refill(set: NftSet, chains: readonly NftChain[]): void {
    const chainsUsingSet = chains.filter((chain) => encodeChain(chain).includes(set.name));
    const steps = addBounds(set);
    this.#table.write(
      ...chainsUsingSet.map(({ name }) => flushChain(name)),
      deleteSet(set.name),
      createSet(set, 0),
      ...nextPart(steps),
      ...chainsUsingSet.flatMap(({ name, rules }) => rules.map((rule) => appendRule(name, rule))),
    );
    for (let part = nextPart(steps); part.length > 0; part = nextPart(steps)) this.#table.write(...part);
  }

  /**
   * Whether another program has changed a complete set with `bounds`. `isKnown` means that no other program has been
   * seen to write the set since it was last written or read. A large set is then only sampled, not listed.
   */
  isDamaged(set: NftSet, isKnown: boolean): boolean {
    const { name, bounds } = set;
    if (bounds === undefined || !this.#isComplete(name) || this.#postponed.has(name)) return false;
    if (this.#differing.delete(name)) return true;
    const summary = this.#summaries.get(name) ?? finish(summarize(set));
    this.#summaries.set(name, summary);
    if (isKnown && summary.sample.length > 0) return !this.#table.hasElements(name, summary.sample);
    return !finish(matchesKernel(this.#table.name(), name, summary));
  }

  /** Whether a comparison or a sample shows that a large set has changed. It does not list the set. */
  seemsChanged(name: string): boolean {
    if (this.#differing.has(name)) return true;
    const summary = this.#summaries.get(name);
    return summary !== undefined && !this.#table.hasElements(name, summary.sample);
  }

  isLarge(name: string): boolean {
    return this.#summaries.get(name)?.isLarge === true;
  }

  get hasPostponed(): boolean {
    return this.#postponed.size > 0;
  }

  /** See `NftTable.postponeComparisons`. */
  postponeComparisons(sets: readonly NftSet[]): void {
    for (const name of this.#postponed.keys()) this.#differing.add(name); // nothing has shown that it is intact
    this.endComparisons(() => true);
    for (const set of sets) this.#postponed.set(set.name, this.#compare(set));
  }

  /** Compares the next part of the postponed sets. Returns false if none is left. */
  comparePart(): boolean {
    const [name, steps] = this.#postponed.entries().next().value ?? [];
    if (name !== undefined && steps?.next().done === true) this.#postponed.delete(name);
    return name !== undefined;
  }

  /** Ends these postponed comparisons early, and closes their sockets. */
  endComparisons(isOutdated: (set: string) => boolean): void {
    for (const [name, steps] of this.#postponed) {
      if (!isOutdated(name)) continue;
      steps.return();
      this.#postponed.delete(name);
    }
  }

  /** Ends the comparisons of the sets that were just deleted, and forgets all sets that the table does not have. */
  forgetDeleted(deleted: readonly string[]): void {
    this.endComparisons((set) => deleted.includes(set));
    for (const bySet of [this.#summaries, this.#unwritten, this.#differing])
      for (const name of bySet.keys()) if (!this.#table.sets().has(name)) bySet.delete(name);
  }

  #isComplete(name: string): boolean {
    const sets = this.#table.sets();
    return sets.has(name) && !sets.has(incompleteMark(name));
  }

  /** Creates a set empty and with its mark, in place of a half-written one. */
  #begin(set: NftSet): void {
    const [{ name, key }, sets] = [set, this.#table.sets()];
    const mark = incompleteMark(name);
    if (sets.has(name)) this.#table.write(deleteSet(name));
    sets.delete(name);
    this.#table.write(createSet(set, 0), createSet({ name: mark, key, elements: NOTHING }, 1));
    sets.set(name, NOTHING).set(mark, NOTHING);
    const summary = new SetSummary();
    this.#unwritten.set(name, { summary, steps: addBounds(set, (bound) => summary.add(bound)) });
  }

  *#compare(set: NftSet): Steps<void> {
    const summary = yield* summarize(set);
    this.#summaries.set(set.name, summary);
    if (!(yield* matchesKernel(this.#table.name(), set.name, summary))) this.#differing.add(set.name);
  }
}

function nextPart(steps: Iterator<Step>): Step[] {
  const part: Step[] = [];
  for (let next = steps.next(); next.done !== true; next = steps.next())
    if (part.push(next.value) === MESSAGES_PER_PART) break;
  return part;
}
