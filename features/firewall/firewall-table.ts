/**
 * Keeps the table `inet weir-firewall` in the kernel, and its guard: a copy that outlasts `nft flush ruleset`, but not
 * the process that holds it. So each of the two is in force where the other one ends.
 */
import { HOST_FIREWALL_TABLE } from '../../network/datapath/index.ts';
import { HeldTable, NftTable, readChains, readCounters, removeNftTable } from '../../base/kernel/index.ts';
import type { Chain, Counter, TableContent } from '../../base/kernel/index.ts';
import { guardTable } from './table-content.ts';
import type { COUNTING_CHAINS } from './table-content.ts';

export type FirewallCounters = Record<(typeof COUNTING_CHAINS)[number], Counter>;

const NAME = { family: 'inet', table: HOST_FIREWALL_TABLE } as const;
const NONE: Counter = { packets: 0, bytes: 0 };

/** Each change is one transaction. Methods throw KernelError. */
export class FirewallTable {
  readonly #guard = new HeldTable(NAME);
  #table: NftTable | undefined;

  get guard(): Readonly<Pick<HeldTable, 'isSupported' | 'lacksHolder'>> {
    return this.#guard;
  }

  /** Makes the kernel have this table, or none. `chains` are those that it has now. */
  write(content: TableContent | undefined, chains: readonly Chain[] = readChains()): void {
    if (content !== undefined) (this.#table ??= new NftTable(NAME)).repair(content, chains);
    else if (chains.some(({ family, table }) => family === NAME.family && table === NAME.table))
      removeNftTable(NAME);
    this.#guard.write(content && guardTable(content), chains);
    if (content === undefined) this.close();
  }

  /** Costs much less than reading all chains. */
  exists(): boolean {
    return readCounters(NAME).size > 0;
  }

  /** Returns what the table has denied since this process has written it. */
  counters(): FirewallCounters {
    const found = readCounters(NAME);
    return { dropped: found.get('dropped') ?? NONE, audited: found.get('audited') ?? NONE };
  }

  /** The tables stay in force. */
  close(): void {
    this.#guard.close();
    this.#table?.close();
    this.#table = undefined;
  }
}
