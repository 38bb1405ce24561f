/**
 * Writes the host firewall (`weir firewall`) to the kernel, as the nftables table `inet weir-firewall` and a copy of
 * it, and keeps both there. table-content.ts builds their content. The content's `stamp` is derived from a hash of the
 * rules, so this file compares stamps to tell whether the rules are the same.
 *
 * The firewall must survive both the end of weir's processes and `nft flush ruleset`, and no single table does. An
 * ordinary table outlives any process, but a flush deletes it. An owned table (`HeldTable`) survives a flush, but only
 * while a process keeps its netlink socket open: the agent, or a `sleep` process that it leaves behind. So the rules
 * are written twice: to the ordinary table, and to an owned copy, the guard.
 *
 * Example: an administrator reloads a ruleset that begins with `flush ruleset`. The table is gone, but the guard keeps
 * the closed ports closed, and the agent writes the table again.
 *
 * Writing a large address set takes seconds. So it is "staged": written in parts while no rule uses it yet. One short
 * transaction then switches the rules to it. Staging is also used if another program has deleted or changed a large
 * set. The ordinary table is then "rebuilt": it has no rules while its sets are written again, and the guard alone
 * enforces the rules.
 */
import type { Steps } from '../../base/core/index.ts';
import { HOST_FIREWALL_TABLE } from '../../network/datapath/index.ts';
import {
  HeldTable,
  isClosingPostponed,
  isHeldName,
  isLargeSet,
  nft,
  NftTable,
  readChains,
  readCounters,
  removeNftTable,
} from '../../base/kernel/index.ts';
import type { Chain, Counter, NftSet, TableContent } from '../../base/kernel/index.ts';
import { guardTable } from './table-content.ts';
import type { COUNTING_CHAINS, FirewallContent } from './table-content.ts';
import { recallUdpClients } from './udp-clients.ts';

export type FirewallCounters = Record<(typeof COUNTING_CHAINS)[number], Counter>;

const NAME = { family: 'inet', table: HOST_FIREWALL_TABLE } as const;
/** A table that only holds staged sets. Its rule has no effect, but lets the next process find the table. */
const NO_RULES: TableContent = { sets: [], chains: [{ name: 'staging', rules: [[nft.back]] }] };

/**
 * Returns the sets that can be written in parts, which are the named address sets. Only those that pass `isLargeSet` are
 * slow to list.
 */
function stageableSets(content: TableContent | undefined): NftSet[] {
  return content?.sets.filter(({ bounds }) => bounds !== undefined) ?? [];
}

/** Returns the content with the names of the staged sets, which a write then keeps although no rule uses them. */
function withStaged(content: TableContent | undefined, sets: readonly NftSet[]): TableContent | undefined {
  return sets.length === 0 ? content : { ...(content ?? NO_RULES), staged: sets.map(({ name }) => name) };
}

/**
 * Returns the chains of the tables that are attached to no hook, and so filter nothing. A guard is in that state if its
 * process ended while it was still writing the staged sets.
 */
function ofUnfinishedGuards(chains: readonly Chain[]): Chain[] {
  const inForce = new Set(chains.flatMap(({ table, hook }) => (hook === undefined ? [] : table)));
  return chains.filter(({ table }) => !inForce.has(table));
}

/** Returns the names of the guards that are in force. */
function guardsIn(chains: readonly Chain[]): string[] {
  const names = chains.flatMap(({ table, hook }) =>
    hook !== undefined && isHeldName(NAME, table) ? table : [],
  );
  return [...new Set(names)];
}

/** Whether the ordinary table can be missing for some seconds: it drops nothing, or a guard is in force. */
function isDispensable(content: FirewallContent, chains: readonly Chain[]): boolean {
  return guardTable(content) === undefined || guardsIn(chains).length > 0;
}

/** Writes the table and its guard. Each change is one transaction. Methods throw KernelError. */
export class FirewallTable {
  readonly #guard = new HeldTable(NAME);
  #table: NftTable | undefined;
  /** The staged sets of the ordinary table (`own`), and those of the guard. */
  #staged: Record<'own' | 'guard', NftSet[]> = { own: [], guard: [] };
  /** Set while the guard of an earlier process is still in force: the stamp of its rules, and the sets for the new guard. */
  #resumed: { stamp: string; sets: NftSet[] } | undefined;
  /** The names of the guards of earlier processes that the last write has left in force. */
  #formerGuards: string[] = [];
  /** The large sets of the content that was last written or resumed. Only these can be rebuilt in parts. */
  #large: NftSet[] = [];
  #isRebuilding = false;
  /**
   * The table has sets in which it records the UDP clients of the host's servers (udp-clients.ts). New sets are empty,
   * and are refilled from conntrack in steps. This has the remaining steps.
   */
  #recalling: Steps<void> | undefined;

  /** Whether the ordinary table has no rules until `catchUp` has written its large sets. */
  get isRebuilding(): boolean {
    return this.#isRebuilding;
  }

  /** Whether new sets still lack some UDP clients, which a `conntrack -F` would now lose. */
  get isRecalling(): boolean {
    return this.#recalling !== undefined;
  }

  /** Whether `catchUp` has work left. */
  get isBehind(): boolean {
    const isUnfinished = (this.#resumed ?? this.#recalling) !== undefined;
    return this.#isRebuilding || isUnfinished || this.#table?.hasPostponed === true;
  }

  /**
   * Takes over the content that an earlier process has left in the kernel. Call it before the first `write`. Comparing
   * a large set and writing it for a new guard takes seconds, so a `write` of this content leaves both to `catchUp`.
   * After `resume(undefined)`, the next `write` does all postponed work at once.
   */
  resume(content: FirewallContent | undefined): void {
    const sets = stageableSets(content).filter(isLargeSet);
    [this.#large, this.#isRebuilding, this.#resumed] = [sets, false, undefined];
    this.#table?.postponeComparisons([]);
    if (content === undefined || sets.length === 0) return;
    (this.#table ??= new NftTable(NAME)).postponeComparisons(sets);
    if (guardTable(content) !== undefined) this.#resumed = { stamp: content.stamp.join(), sets };
  }

  /**
   * Does one part of the work that `resume` or `write` has postponed. Call it after a `write`. Returns false when the
   * next `write` can finish the rest quickly.
   */
  catchUp(): boolean {
    if (this.recallPart()) return true;
    if (this.#isRebuilding && this.#large.some((set) => this.#table?.writePart(set))) return true;
    if (this.#resumed?.sets.some((set) => this.#guard.writePart(set)) === true) return true;
    if (this.#table?.comparePart() === true) return true;
    [this.#isRebuilding, this.#resumed] = [false, undefined];
    return false;
  }

  /** Fills a part of the new sets of UDP clients, and returns whether more are left. After a failure, it begins again. */
  recallPart(): boolean {
    try {
      if (this.#recalling?.next().done === true) this.#recalling = undefined;
    } catch (error) {
      this.#beginRecalling();
      throw error;
    }
    return this.#recalling !== undefined;
  }

  /** The state of the guard: whether the kernel supports it, and whether it lacks the process that keeps it alive. */
  get guard(): Readonly<Pick<HeldTable, 'isSupported' | 'lacksHolder'>> {
    return this.#guard;
  }

  /** Writes the table and its guard, or removes them if `content` is undefined. `chains` are the kernel's current chains. */
  write(content: FirewallContent | undefined, chains: readonly Chain[] = readChains()): void {
    const large = stageableSets(content).filter(isLargeSet);
    const ordinary = this.#ordinaryContent(content, large, chains);
    if (ordinary === undefined) this.#table?.expectDeletion();
    if (ordinary !== undefined) (this.#table ??= new NftTable(NAME)).repair(ordinary, chains);
    else if (chains.some(({ family, table }) => family === NAME.family && table === NAME.table))
      removeNftTable(NAME);
    this.#writeGuard(content, chains);
    this.#large = large;
    if (ordinary === undefined) return this.close();
    const areNew = [this.#table, this.#guard.table].map((table) => table?.takeNewDynamicSet());
    if (areNew.includes(true)) this.#beginRecalling();
    this.recallPart(); // for most hosts, this is all of it
  }

  /**
   * Stages the large sets of a future content: each `write` keeps them, and `writePart` fills them. Replaces the sets
   * of the previous call. Returns whether there are any.
   */
  stage(later: FirewallContent | undefined): boolean {
    this.#staged = { own: stageableSets(later), guard: stageableSets(later && guardTable(later)) };
    return this.#staged.own.length > 0;
  }

  /** Writes a part of the staged sets, after a `write`. Returns false if they are complete. */
  writePart(): boolean {
    const { own, guard } = this.#staged;
    return own.some((set) => this.#table?.writePart(set)) || guard.some((set) => this.#guard.writePart(set));
  }

  /** Returns whether the table is in the kernel, or is being rebuilt. This is much cheaper than reading all chains. */
  exists(): boolean {
    // After a flush, closing the socket of this query would block. A query does not prolong the delay, because frequent
    // ones would keep ever more sockets open.
    if (!isClosingPostponed()) this.#table?.expectDeletion();
    return this.#isRebuilding || readCounters(NAME).size > 0;
  }

  /** Returns what the table and its guard have denied together since they were written. */
  counters(): FirewallCounters {
    const names = [NAME.table, ...this.#formerGuards, this.#guard.name?.table ?? []].flat();
    const tables = names.map((table) => readCounters({ ...NAME, table }));
    const sum = (chain: keyof FirewallCounters): Counter => {
      const all = tables.flatMap((counters) => counters.get(chain) ?? []);
      const total = (unit: keyof Counter): number => all.reduce((before, each) => before + each[unit], 0);
      return { packets: total('packets'), bytes: total('bytes') };
    };
    return { dropped: sum('dropped'), audited: sum('audited') };
  }

  /** Releases this process's handles. The tables stay in force. */
  close(): void {
    this.#recalling?.return();
    this.#recalling = undefined;
    this.#guard.close();
    this.#table?.close();
    this.#table = undefined;
  }

  #beginRecalling(): void {
    this.#recalling?.return();
    this.#recalling = recallUdpClients(() => [this.#table ?? [], this.#guard.table ?? []].flat());
  }

  /** Returns what the ordinary table gets now: the content, or only staged sets while it is rebuilt. */
  #ordinaryContent(
    content: FirewallContent | undefined,
    large: readonly NftSet[],
    chains: readonly Chain[],
  ): TableContent | undefined {
    const former = new Set(this.#large.map(({ name }) => name));
    const kept = large.filter(({ name }) => former.has(name));
    // A doubtful set may be missing or changed in the kernel. It is left out of the staged sets, so that it is written
    // anew.
    const doubtful = this.#isRebuilding ? [] : (this.#table?.doubtful(kept) ?? []);
    this.#isRebuilding =
      (this.#isRebuilding || doubtful.length > 0) && content !== undefined && isDispensable(content, chains);
    if (!this.#isRebuilding) return withStaged(content, this.#staged.own);
    this.#table?.expectDeletion();
    const isDoubtful = ({ name }: NftSet): boolean => doubtful.some((each) => each.name === name);
    const staged = [...large, ...this.#staged.own].filter((set) => !isDoubtful(set));
    return { ...NO_RULES, staged: staged.map(({ name }) => name) };
  }

  /**
   * Writes the guard. While that of an earlier process has the same rules, it stays, and the new one only collects its
   * sets.
   */
  #writeGuard(content: FirewallContent | undefined, chains: readonly Chain[]): void {
    if (this.#resumed?.stamp !== content?.stamp.join()) this.#resumed = undefined;
    this.#formerGuards = this.#resumed === undefined ? [] : guardsIn(chains);
    if (this.#resumed === undefined)
      this.#guard.write(withStaged(content && guardTable(content), this.#staged.guard), chains);
    else this.#guard.write(withStaged(undefined, this.#resumed.sets), ofUnfinishedGuards(chains));
  }
}
