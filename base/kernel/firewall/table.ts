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
 * table-content.ts computes the difference. Sets with `bounds` are the exception: they can be so large that they are
 * written and compared in parts, by bounded-sets.ts.
 */
import { KernelError } from '../failure.ts';
import { decodeAttributes, readText, text, u32be } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { BoundedSets } from './bounded-sets.ts';
import type { Chain } from './chain.ts';
import { isUnsupported } from './dump.ts';
import { ForeignWrites, type Written } from './foreign-writes.ts';
import { closeSoon, postponeClosing } from './late-closing.ts';
import { CHAIN_NAME, commit, type Step, type TableName } from './nftables-write.ts';
import { FAMILY_NUMBER, NETFILTER } from './nftables.ts';
import { addExpiring, isDynamic, readElements, selectElements, setNames } from './sets.ts';
import type { Elements, NftSet } from './sets.ts';
import { difference, formerSets, incompleteMark, NOTHING } from './table-content.ts';
import type { NftChain, TableContent } from './table-content.ts';

const GET = { table: (10 << 8) | 1, elements: (10 << 8) | 13, generation: (10 << 8) | 16 } as const;
const [TABLE_NAME, TABLE_HANDLE, GENERATION] = [1, 4, 1];
const [TABLE_FLAGS, DORMANT, OWNER] = [2, 1, 2];
const [CHAIN_POLICY, ACCEPT] = [5, 1];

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
  readonly #bounded = new BoundedSets({
    name: () => this.#name,
    sets: () => this.#sets,
    write: (...steps) => this.#write(...steps),
    hasElements: (set, keys) =>
      this.#get(GET.elements, text(TABLE_NAME, this.#name.table), ...selectElements(set, keys)) !== undefined,
    onPart: () => NftTable.parts++,
  });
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
    const former = formerSets(content, this.#sets);
    this.expectDeletion(former);
    const steps = this.#steps(content);
    if (steps.length > 0) {
      this.#write(...steps);
      this.commits++;
      this.#handle ??= this.#readHandle();
    }
    this.#chains = new Map(content.chains.map((chain) => [chain.name, chain]));
    for (const name of former) this.#sets.delete(name);
    for (const { name, elements = NOTHING } of content.sets) this.#sets.set(name, elements);
    this.#bounded.forgetDeleted(former);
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
    const isReplaced = handle !== undefined && handle !== this.#handle;
    this.#bounded.endComparisons((set) => isReplaced || !this.#sets.has(set) || written.sets.has(set));
    // a set is "known" if the table is still the same, and no other program has written the set
    const isKnown = (set: string): boolean =>
      handle === this.#handle && known.has(set) && !written.sets.has(set);
    this.#bounded.restartWrites((set) => !isKnown(set));
    const damaged = content.sets.filter((set) => this.#bounded.isDamaged(set, isKnown(set.name)));
    const isIntact = !this.#reactivate(tableChains) && isAsWritten && damaged.length === 0;
    try {
      this.update({ ...content, staged: content.staged?.filter(isKnown) ?? [] });
      for (const set of damaged) this.#bounded.refill(set, content.chains);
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
      return this.#foreignWrites?.hasSet(name) === true || this.#bounded.seemsChanged(name);
    });
  }

  /** Whether `comparePart` has work left. */
  get hasPostponed(): boolean {
    return this.#bounded.hasPostponed;
  }

  /**
   * Defers the comparison of these sets to `comparePart`. Until that has listed a set, `repair` assumes that it is
   * intact. Sets of an earlier call that are not compared yet count as changed.
   */
  postponeComparisons(sets: readonly NftSet[]): void {
    this.#bounded.postponeComparisons(sets);
  }

  /**
   * Compares the next part of the postponed sets. Returns false if none is left. The next `repair` replaces the sets
   * that differ.
   */
  comparePart(): boolean {
    return this.#bounded.comparePart();
  }

  /**
   * Prepares the deletion of these sets, by default of all: for a large one, sockets are closed later
   * (late-closing.ts).
   */
  expectDeletion(sets: readonly string[] = [...this.#sets.keys()]): void {
    if (sets.some((name) => this.#bounded.isLarge(name))) postponeClosing();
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
   * is complete.
   */
  writePart(set: NftSet): boolean {
    return this.#bounded.writePart(set);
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
      .map(({ name }): Step => ['newChain', 0, text(CHAIN_NAME, name), u32be(CHAIN_POLICY, ACCEPT)]);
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
    commit(this.#open(), this.#name, [
      ['deleteTable', 0],
      ['newTable', FLAG.create],
      ...difference({ chains: new Map(), sets: new Map() }, content).steps,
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

  /** Returns the steps from the known state to `content`, and notes what they make outdated. */
  #steps(content: TableContent): Step[] {
    const { steps, flushed } = difference({ chains: this.#chains, sets: this.#sets }, content);
    for (const name of flushed) this.#rulesAsFirstRead.delete(name);
    this.#hasNewDynamicSet ||= content.sets.some((set) => isDynamic(set) && !this.#sets.has(set.name));
    return steps;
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
