/**
 * Keeps one of weir's own tables in nf_tables, the kernel's firewall, equal to the content that the caller describes.
 * Rewriting the whole table for each change would be slow, and would empty the dynamic sets, which the rules themselves
 * fill from packets. And other programs can change or delete the table at any time.
 *
 * So `NftTable` remembers what the kernel has. `update` writes only the difference, in one transaction. `repair` first
 * reads the kernel's state and forgets what is no longer as written, so the same code restores it. For example, if one
 * element of a map changes, `update` deletes and adds only that element. After `nft flush ruleset`, `repair` finds no
 * table, writes all sets and chains again, and returns true.
 *
 * Sets with `bounds` are the exception. They hold the address lists of the host firewall, and can be so large that
 * writing or listing one takes seconds. So they are handled in parts, between which the caller can do other work.
 * `writePart` fills such a set, which is called staged until an `update` uses it. `doubtful` names the sets that may
 * have been changed, and `postponeComparisons` and `comparePart` check them against a checksum (set-summary.ts).
 */
import { finish, type Steps } from '../../core/index.ts';
import { KernelError } from '../failure.ts';
import { decodeAttributes, nested, readText, text, u32be } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { HOOKS } from './chain.ts';
import type { Chain } from './chain.ts';
import { isUnsupported } from './dump.ts';
import type { Rule } from './expressions.ts';
import { ForeignWrites, type Written } from './foreign-writes.ts';
import { closeSoon, postponeClosing } from './late-closing.ts';
import { appendRule, CHAIN_NAME, commit, flushChain } from './nftables-write.ts';
import type { Step, TableName } from './nftables-write.ts';
import { FAMILY_NUMBER, NETFILTER } from './nftables.ts';
import { matchesKernel, SetSummary, summarize } from './set-summary.ts';
import {
  addBounds,
  addExpiring,
  changeElements,
  createSet,
  deleteSet,
  isDynamic,
  readElements,
  selectElements,
  setNames,
} from './sets.ts';
import type { Elements, NftSet } from './sets.ts';

export interface NftChain {
  name: string;
  /** The hook of a base chain. It is missing if only jumps lead to the chain. */
  base?: { hook: (typeof HOOKS)[number]; type: 'filter' | 'nat' | 'route'; priority: number };
  rules: readonly Rule[];
}

export interface TableContent {
  sets: readonly NftSet[];
  chains: readonly NftChain[];
  /** The names of further sets that must not be deleted, because `writePart` is preparing them for a later `update`. */
  staged?: readonly string[];
}

const GET = { table: (10 << 8) | 1, elements: (10 << 8) | 13, generation: (10 << 8) | 16 } as const;
const [TABLE_NAME, TABLE_HANDLE, GENERATION] = [1, 4, 1];
const [TABLE_FLAGS, DORMANT, OWNER] = [2, 1, 2];
const CHAIN = { hook: 4, policy: 5, type: 7 } as const;
const ACCEPT = 1;
const HOOK = { number: 1, priority: 2 } as const;
const NOTHING: Elements = new Map();
const MESSAGES_PER_PART = 5;

/** Returns the name of the empty set whose existence marks `set` as only partly written (`writePart`). */
const incompleteMark = (set: string): string => `${set}-incomplete`;

function nextPart(steps: Iterator<Step>): Step[] {
  const part: Step[] = [];
  for (let next = steps.next(); next.done !== true; next = steps.next())
    if (part.push(next.value) === MESSAGES_PER_PART) break;
  return part;
}

function keptSets({ sets, staged = [] }: TableContent): { name: string }[] {
  return [...sets, ...[...staged, ...staged.map(incompleteMark)].map((name) => ({ name }))];
}

function createChain({ name, base }: NftChain): Step {
  if (base === undefined) return ['newChain', FLAG.create, text(CHAIN_NAME, name)];
  const hook = nested(
    CHAIN.hook,
    u32be(HOOK.number, HOOKS.indexOf(base.hook)),
    u32be(HOOK.priority, base.priority),
  );
  return ['newChain', FLAG.create, text(CHAIN_NAME, name), hook, text(CHAIN.type, base.type)];
}

function encodeChain({ rules }: NftChain): Buffer {
  return Buffer.concat(rules.flat(2));
}

/** Returns a text that changes if a rule is replaced, but not with its counters. */
function describeRules({ rules }: Chain): string {
  return rules.map(({ shape, devices }) => `${shape} ${devices.join()}`).join('\n');
}

/**
 * Writes and repairs one table. Each change takes effect in one transaction, with only what differs. Methods throw
 * KernelError.
 */
export class NftTable {
  /**
   * The number of transactions with which this process has only added elements to a dynamic or a staged set. Together
   * with `commits`, it lets callers tell weir's own transactions from those of other programs in `generation`.
   */
  static parts = 0;
  /** The number of transactions so far. */
  commits = 0;
  readonly #name: TableName;
  /** The socket stays open, because closing waits until the kernel has freed what a transaction has replaced. */
  #socket: NetlinkSocket | undefined;
  /** Tracks the writes of other programs, from the first `repair` on. */
  #foreignWrites: ForeignWrites | undefined;
  /**
   * The kernel's handle of the table. It changes if the table is deleted and loaded again, as from a saved rule set.
   */
  #handle: string | undefined;
  /** The chains that the kernel has. A chain whose rules are not known has no value. */
  #chains = new Map<string, NftChain | undefined>();
  #sets = new Map<string, Elements>();
  /** The rules of each chain as they were first read after its last write. */
  readonly #rulesAsFirstRead = new Map<string, string>();
  /** The summaries of the sets with `bounds` that were written or compared, by name. */
  readonly #summaries = new Map<string, SetSummary>();
  /** The rest of each set that `writePart` has begun. */
  readonly #unwritten = new Map<string, { steps: Iterator<Step>; summary: SetSummary }>();
  /** The rest of each comparison that `comparePart` has to do. */
  readonly #postponed = new Map<string, Steps<void>>();
  /** The sets that the next `repair` has to replace. */
  readonly #differing = new Set<string>();
  #hasNewDynamicSet = false;

  constructor(name: TableName, socket?: NetlinkSocket) {
    this.#name = name;
    this.#socket = socket;
  }

  /**
   * Creates the table with the flag `owner`, so that only this object's socket can change it (held-table.ts). Returns false
   * if the kernel has no such flag.
   */
  claim(): boolean {
    try {
      commit(this.#open(), this.#name, [['newTable', FLAG.create, u32be(TABLE_FLAGS, OWNER)]]);
      return true;
    } catch (error) {
      if (isUnsupported(error)) return false;
      throw error;
    }
  }

  /** Returns a number that each transaction of any program increments. */
  generation(): number {
    return this.#get(GET.generation)?.get(GENERATION)?.readUInt32BE() ?? 0;
  }

  /** Writes what has changed since the last call. */
  update(content: TableContent): void {
    for (const set of content.sets) while (set.bounds !== undefined && this.writePart(set));
    const former = missingIn(keptSets(content), this.#sets);
    this.expectDeletion(former);
    const steps = this.#steps(content);
    if (steps.length > 0) {
      this.#write(...steps);
      this.commits++;
      this.#handle ??= this.#readHandle();
    }
    this.#chains = new Map(content.chains.map((chain) => [chain.name, chain]));
    for (const name of former) {
      this.#sets.delete(name);
      this.#endComparison(name);
    }
    for (const { name, elements = NOTHING } of content.sets) this.#sets.set(name, elements);
    for (const bySet of [this.#summaries, this.#unwritten, this.#differing])
      for (const name of bySet.keys()) if (!this.#sets.has(name)) bySet.delete(name);
  }

  /**
   * Writes what differs from the kernel's table. `chains` are those of all tables. Returns whether the table had to be
   * repaired, because it was not as last written.
   */
  repair(content: TableContent, chains: readonly Chain[]): boolean {
    const tableChains = chains.filter(
      ({ family, table }) => family === this.#name.family && table === this.#name.table,
    );
    const [handle, known] = [this.#handle, this.#sets];
    const written = (this.#foreignWrites ??= new ForeignWrites(this.#name, this.#open().port)).take();
    const isAsWritten = this.#read(content, tableChains, written);
    this.#endOutdatedComparisons(handle, written);
    // a set is "known" if the table is still the same, and no other program has written the set
    const isKnown = (set: string): boolean =>
      handle === this.#handle && known.has(set) && !written.sets.has(set);
    for (const set of this.#unwritten.keys()) if (!isKnown(set)) this.#unwritten.delete(set);
    const damaged = content.sets.filter((set) => this.#isDamaged(set, isKnown(set.name)));
    const isIntact = !this.#reactivate(tableChains) && isAsWritten && damaged.length === 0;
    try {
      this.update({ ...content, staged: content.staged?.filter(isKnown) ?? [] });
      for (const set of damaged) this.#refill(set, content);
    } catch (error) {
      if (this.#handle === undefined || isIntact) throw error;
      this.#replace(content);
    }
    return !isIntact;
  }

  /** Returns the large sets that may be missing or changed. `repair` would need seconds to list or write them. */
  doubtful(large: readonly NftSet[]): NftSet[] {
    if (large.length === 0) return [];
    const present = setNames(this.#name);
    const isReplaced = this.#handle !== undefined && this.#handle !== this.#readHandle();
    return large.filter(({ name }) => {
      if (isReplaced || !present.includes(name) || present.includes(incompleteMark(name))) return true;
      if (this.#differing.has(name) || this.#foreignWrites?.hasSet(name) === true) return true;
      const summary = this.#summaries.get(name);
      return summary !== undefined && this.#lacksSample(name, summary);
    });
  }

  /** Whether `comparePart` has work left. */
  get hasPostponed(): boolean {
    return this.#postponed.size > 0;
  }

  /**
   * Defers the comparison of these sets to `comparePart`. Until that has listed a set, `repair` assumes that it is
   * intact. Sets of an earlier call that are not compared yet count as changed.
   */
  postponeComparisons(sets: readonly NftSet[]): void {
    for (const name of this.#postponed.keys()) {
      this.#endComparison(name);
      this.#differing.add(name); // nothing has shown that it is intact
    }
    for (const set of sets) this.#postponed.set(set.name, this.#compare(set));
  }

  /**
   * Compares the next part of the postponed sets. Returns false if none is left. The next `repair` replaces the sets
   * that differ.
   */
  comparePart(): boolean {
    const [name, steps] = this.#postponed.entries().next().value ?? [];
    if (name !== undefined && steps?.next().done === true) this.#postponed.delete(name);
    return name !== undefined;
  }

  /**
   * Prepares the deletion of these sets, by default of all: for a large one, sockets are closed later
   * (late-closing.ts).
   */
  expectDeletion(sets: readonly string[] = [...this.#sets.keys()]): void {
    if (sets.some((name) => this.#summaries.get(name)?.isLarge)) postponeClosing();
  }

  /** Returns whether a dynamic set has been created since the last call. Such a set begins empty. */
  takeNewDynamicSet(): boolean {
    const hasNew = this.#hasNewDynamicSet;
    this.#hasNewDynamicSet = false;
    return hasNew;
  }

  /** Adds keys to a dynamic set for some seconds, if the table has that set. Adds none and returns false if they do not fit. */
  remember(set: NftSet, keys: readonly string[], seconds: number): boolean {
    if (keys.length === 0 || !this.#sets.has(set.name)) return true;
    try {
      this.#write(...addExpiring(set, keys, seconds));
    } catch (error) {
      if (error instanceof KernelError && error.errno === 'ENFILE') return false;
      throw error;
    }
    NftTable.parts++;
    return true;
  }

  /** Returns the keys that a set has in the kernel; none if it does not exist. */
  keysOf(set: NftSet): string[] {
    return [...readElements(this.#name, set).keys()];
  }

  close(): void {
    this.postponeComparisons([]);
    for (const socket of [this.#socket, this.#foreignWrites]) if (socket !== undefined) closeSoon(socket);
    this.#foreignWrites = undefined;
  }

  /**
   * Writes the next part of a set with `bounds`, before a rule names it. Returns false, and writes nothing, if the set
   * is complete. One transaction would need too much memory: if any process listens to changes of nf_tables, the kernel
   * holds a page for each element until the transaction ends. A second set, NAME-incomplete, exists until the last part
   * is written.
   */
  writePart(set: NftSet): boolean {
    const { name } = set;
    const [mark, isPresent] = [incompleteMark(name), this.#sets.has(name)];
    if (isPresent && !this.#sets.has(mark)) return false;
    const rest = isPresent ? this.#unwritten.get(name) : undefined;
    // after a failure, the set begins anew
    this.#unwritten.delete(name);
    if (rest === undefined) {
      if (isPresent) this.#write(deleteSet(name));
      this.#sets.delete(name);
      this.#write(createSet(set, 0), createSet({ name: mark, key: set.key, elements: NOTHING }, 1));
      this.#sets.set(name, NOTHING).set(mark, NOTHING);
      const summary = new SetSummary();
      this.#unwritten.set(name, { summary, steps: addBounds(set, (bound) => summary.add(bound)) });
      return true;
    }
    const part = nextPart(rest.steps);
    if (part.length === MESSAGES_PER_PART) {
      this.#write(...part);
      NftTable.parts++;
      this.#unwritten.set(name, rest);
      return true;
    }
    this.#write(...part, deleteSet(mark));
    this.#sets.delete(mark);
    this.#summaries.set(name, rest.summary);
    return true;
  }

  /**
   * Whether another program has changed a complete set with `bounds`. `isKnown` means that no other program has been
   * seen to write the set since this object last wrote or read it.
   */
  #isDamaged(set: NftSet, isKnown: boolean): boolean {
    const { name, bounds } = set;
    if (bounds === undefined || !this.#sets.has(name) || this.#sets.has(incompleteMark(name))) return false;
    if (this.#postponed.has(name)) return false;
    if (this.#differing.delete(name)) return true;
    const summary = this.#summaries.get(name) ?? finish(summarize(set));
    this.#summaries.set(name, summary);
    if (!isKnown || summary.sample.length === 0) return !finish(matchesKernel(this.#name, name, summary));
    return this.#lacksSample(name, summary);
  }

  /** Whether the kernel's set lacks one of the sample's elements. The kernel then fails the whole request. */
  #lacksSample(name: string, { sample }: SetSummary): boolean {
    const table = text(TABLE_NAME, this.#name.table);
    return this.#get(GET.elements, table, ...selectElements(name, sample)) === undefined;
  }

  *#compare(set: NftSet): Steps<void> {
    const summary = yield* summarize(set);
    this.#summaries.set(set.name, summary);
    if (!(yield* matchesKernel(this.#name, set.name, summary))) this.#differing.add(set.name);
  }

  /** Ends the comparisons of the sets that another program has changed since the table had this handle. */
  #endOutdatedComparisons(handle: string | undefined, written: Written): void {
    const isReplaced = handle !== undefined && handle !== this.#handle;
    for (const set of this.#postponed.keys())
      if (isReplaced || !this.#sets.has(set) || written.sets.has(set)) this.#endComparison(set);
  }

  /** Ends a postponed comparison early, and closes its socket. */
  #endComparison(name: string): void {
    this.#postponed.get(name)?.return();
    this.#postponed.delete(name);
  }

  /**
   * Replaces a set that rules use, a large one in parts. A flush would need a page for each element, and a set can only be
   * deleted together with its rules.
   */
  #refill(set: NftSet, { chains }: TableContent): void {
    const chainsUsingSet = chains.filter((chain) => encodeChain(chain).includes(set.name));
    const steps = addBounds(set);
    this.#write(
      ...chainsUsingSet.map(({ name }) => flushChain(name)),
      deleteSet(set.name),
      createSet(set, 0),
      ...nextPart(steps),
      ...chainsUsingSet.flatMap(({ name, rules }) => rules.map((rule) => appendRule(name, rule))),
    );
    for (let part = nextPart(steps); part.length > 0; part = nextPart(steps)) this.#write(...part);
  }

  /**
   * Clears the flag `dormant` of the table, and resets the policy `drop` of its chains to `accept`. Returns whether it
   * changed anything.
   */
  #reactivate(tableChains: readonly Chain[]): boolean {
    const flags =
      this.#get(GET.table, text(TABLE_NAME, this.#name.table))?.get(TABLE_FLAGS)?.readUInt32BE() ?? 0;
    const policyResets = tableChains
      .filter(({ drops }) => drops)
      .map(({ name }): Step => ['newChain', 0, text(CHAIN_NAME, name), u32be(CHAIN.policy, ACCEPT)]);
    if (policyResets.length > 0) this.#write(...policyResets);
    if ((flags & DORMANT) === 0) return policyResets.length > 0;
    commit(this.#open(), this.#name, [['newTable', 0, u32be(TABLE_FLAGS, flags & ~DORMANT)]]);
    return true;
  }

  #write(...steps: Step[]): void {
    commit(this.#open(), this.#name, [['newTable', FLAG.create], ...steps]);
    this.#foreignWrites?.read();
  }

  /**
   * Deletes the table and writes it anew, in one transaction. A table of another version may have sets and chains that
   * cannot be changed into the wanted ones.
   */
  #replace(content: TableContent): void {
    const fresh = new NftTable(this.#name);
    commit(this.#open(), this.#name, [
      ['deleteTable', 0],
      ['newTable', FLAG.create],
      ...fresh.#steps(content),
    ]);
    this.#handle = undefined;
    this.#chains.clear();
    this.#sets.clear();
    this.update(content);
  }

  /**
   * Reads the kernel's table, and forgets the chains and sets that are no longer as written. Returns whether all still
   * are.
   */
  #read({ sets }: TableContent, tableChains: readonly Chain[], written: Written): boolean {
    const handle = this.#readHandle();
    const isSame = handle !== undefined && handle === this.#handle;
    const [chainsBefore, setsBefore] = [this.#chains, this.#sets];
    this.#handle = handle;
    this.#chains = new Map(
      tableChains.map((chain) => {
        const { name, rules } = chain;
        const [known, present] = [chainsBefore.get(name), describeRules(chain)];
        const isUnchanged =
          known?.rules.length === rules.length && (this.#rulesAsFirstRead.get(name) ?? present) === present;
        this.#rulesAsFirstRead.set(name, present);
        return [name, isSame && isUnchanged && !written.chains.has(name) ? known : undefined];
      }),
    );
    this.#sets = new Map(
      setNames(this.#name).map((name) => {
        const set = sets.find((each) => each.name === name);
        return [name, set?.elements === undefined ? NOTHING : readElements(this.#name, set)];
      }),
    );
    return (
      isSame &&
      [...chainsBefore].every(([name, chain]) => this.#chains.get(name) === chain) &&
      [...setsBefore].every(([name, { size }]) => this.#sets.get(name)?.size === size)
    );
  }

  /**
   * Returns the steps from the known state to `content`. Sets and chains are created before a rule names them, and are
   * deleted after the last such rule.
   */
  #steps(content: TableContent): Step[] {
    const { sets, chains } = content;
    const changed = chains.filter((chain) => {
      const before = this.#chains.get(chain.name);
      return before === undefined || (before !== chain && !encodeChain(before).equals(encodeChain(chain)));
    });
    const formerChains = missingIn(chains, this.#chains);
    for (const name of [...changed.map((chain) => chain.name), ...formerChains])
      this.#rulesAsFirstRead.delete(name);
    this.#hasNewDynamicSet ||= sets.some((set) => isDynamic(set) && !this.#sets.has(set.name));
    return [
      ...sets.flatMap((set, id) => (this.#sets.has(set.name) ? [] : [createSet(set, id), ...addBounds(set)])),
      ...sets.flatMap((set) => changeElements(set, this.#sets.get(set.name) ?? NOTHING)),
      ...changed.filter(({ name }) => !this.#chains.has(name)).map(createChain),
      ...[...changed.map(({ name }) => name), ...formerChains].map(flushChain),
      ...changed.flatMap(({ name, rules }) => rules.map((rule) => appendRule(name, rule))),
      ...formerChains.map((name): Step => ['deleteChain', 0, text(CHAIN_NAME, name)]),
      ...missingIn(keptSets(content), this.#sets).map(deleteSet),
    ];
  }

  #readHandle(): string | undefined {
    const found = this.#get(GET.table, text(TABLE_NAME, this.#name.table));
    return found && `${readText(found, TABLE_NAME)} ${found.get(TABLE_HANDLE)?.toString('hex')}`;
  }

  #get(type: number, ...attributes: Buffer[]): Map<number, Buffer> | undefined {
    const header = Buffer.of(FAMILY_NUMBER[this.#name.family], 0, 0, 0);
    try {
      const body = Buffer.concat([header, ...attributes]);
      const [message] = this.#open().request({ type, body, action: 'read nf_tables' });
      return message && decodeAttributes(message.subarray(header.length));
    } catch (error) {
      if (error instanceof KernelError && error.errno === 'ENOENT') return undefined;
      throw error;
    }
  }

  #open(): NetlinkSocket {
    return (this.#socket ??= new NetlinkSocket(NETFILTER.protocol));
  }
}

function missingIn(wanted: readonly { name: string }[], present: ReadonlyMap<string, unknown>): string[] {
  const names = new Set(wanted.map(({ name }) => name));
  return [...present.keys()].filter((name) => !names.has(name));
}
