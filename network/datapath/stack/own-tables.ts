/**
 * weir has one nftables table for IPv4 and one for IPv6, with the rules that masquerade containers and forward
 * published ports. tables.ts builds their content, and this file writes it to the kernel. `HostRouting` calls `update`
 * when ports change, and `repair` when another program may have changed the firewall, as with `nft flush ruleset`.
 *
 * If the kernel refuses a table, `repair` writes it without the chains for the hook input (`takesInput`), which need an
 * optional kernel module. "Exposed" refers to Kubernetes' node ports and external addresses.
 */
import { ipFamily } from '../../../base/core/index.ts';
import type { Family } from '../../../base/core/index.ts';
import { hasIpv6, NftTable, removeNftTable } from '../../../base/kernel/index.ts';
import type { Chain, TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { ExposedRules } from './exposed-rules.ts';
import { TABLE } from './marks.ts';
import { buildTable } from './tables.ts';
import type { HostFacts, TablePorts } from './tables.ts';
import { FOREIGN_CLASSES } from './tags.ts';

export type Published = Omit<TablePorts, 'exposed'>;

/** Writes and repairs the table of each family. The methods throw KernelError. */
export class OwnTables {
  /**
   * The families for which the kernel has refused weir's chains for the hook input, which need the expression `dup`.
   */
  readonly withoutInput = new Set<Family>();
  readonly #tables = new Map<Family, NftTable>([[4, new NftTable({ family: 'ip', table: TABLE })]]);
  readonly #exposed = { 4: new ExposedRules(4), 6: new ExposedRules(6) };
  /** The content that was last built for each family, with its inputs as JSON. */
  readonly #built = new Map<Family, { inputs: string; content: TableContent }>();

  constructor() {
    if (hasIpv6()) this.#tables.set(6, new NftTable({ family: 'ip6', table: TABLE }));
  }

  /**
   * Returns a number that changes when another program changes nf_tables. It is the kernel's count of all commits,
   * minus the commits of these tables. The commits with which weir writes a large set in several parts are subtracted
   * too, because a check of the firewall after each part would double the pause that it causes.
   */
  foreignChanges(): number {
    const tables = [...this.#tables.values()];
    return tables.reduce((rest, { commits }) => rest - commits, tables[0]!.generation() - NftTable.parts);
  }

  /**
   * Returns the packet classes (priorities) that rules of the host have recently set on packets to containers. Such a
   * rule overwrites weir's tag, so these connections were refused (tags.ts).
   */
  foreignClasses(): number[] {
    const keys = [...this.#tables.values()].flatMap((table) => table.keysOf(FOREIGN_CLASSES));
    return [...new Set(keys)].map(Number);
  }

  /** Replaces node ports and ports on external addresses. The next write includes them. Does not throw. */
  expose(before: readonly Frontend[], now: readonly Frontend[]): void {
    for (const frontend of before) this.#exposed[ipFamily(frontend.address)].put(frontend, false);
    for (const frontend of now) this.#exposed[ipFamily(frontend.address)].put(frontend, true);
  }

  /** Writes what has changed since the last call. */
  update(facts: HostFacts, published: Published): void {
    for (const [family, table] of this.#tables) {
      table.update(this.#content(family, facts, published, !this.withoutInput.has(family)));
      this.#exposed[family].settle();
    }
  }

  /** Writes what differs from the kernel's tables. Returns whether they had changed since the last write. */
  repair(facts: HostFacts, published: Published, chains: readonly Chain[]): boolean {
    const results = [...this.#tables].map(([family, table]) => {
      const write = (takesInput: boolean): boolean => {
        const wasDamaged = table.repair(this.#content(family, facts, published, takesInput), chains);
        this.#exposed[family].settle();
        return wasDamaged;
      };
      try {
        const wasDamaged = write(true);
        this.withoutInput.delete(family);
        return wasDamaged;
      } catch {
        // The kernel may lack the expression `dup`, which only the chains for input need.
        const wasDamaged = write(false);
        const isKnown = this.withoutInput.has(family);
        this.withoutInput.add(family);
        return wasDamaged || !isKnown;
      }
    });
    return results.includes(true);
  }

  close(): void {
    for (const table of this.#tables.values()) table.close();
  }

  /**
   * Returns the table of a family. It is the same object while its inputs are equal, because most checks follow a
   * change of other tables, and building and comparing the rules would take half of their time. Kubernetes' ports
   * change in place, so a table with them is always built.
   */
  #content(family: Family, facts: HostFacts, published: Published, takesInput: boolean): TableContent {
    const build = (exposed?: TablePorts['exposed']): TableContent =>
      buildTable(family, facts, { ...published, exposed }, takesInput);
    if (facts.hasExposed) return build(this.#exposed[family].content());
    const [inputs, known] = [JSON.stringify([facts, published, takesInput]), this.#built.get(family)];
    const content = known?.inputs === inputs ? known.content : build();
    this.#built.set(family, { inputs, content });
    return content;
  }
}

/**
 * Removes weir's tables of these families. A rule set that was saved under weir 0.1.0 brings one of the family `inet`
 * back at each boot. Idempotent.
 */
export function removeTables(chains: readonly Chain[], families: readonly Chain['family'][]): void {
  for (const family of families)
    if (chains.some((chain) => chain.family === family && chain.table === TABLE))
      removeNftTable({ family, table: TABLE });
}
