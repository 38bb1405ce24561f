/** Keeps weir's tables in nf_tables. */
import type { Family } from '../../base/index.ts';
import { hasIpv6, NftTable, removeNftTable } from '../../kernel/index.ts';
import type { Chain, TableContent } from '../../kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { TABLE } from './marks.ts';
import { tableOf } from './tables.ts';
import type { HostFacts } from './tables.ts';

/** Methods throw KernelError. */
export class OwnTables {
  /** The families for which the kernel has refused the chains for input. */
  readonly withoutInput = new Set<Family>();
  readonly #tables = new Map<Family, NftTable>([[4, new NftTable({ family: 'ip', table: TABLE })]]);

  constructor() {
    if (hasIpv6()) this.#tables.set(6, new NftTable({ family: 'ip6', table: TABLE }));
  }

  /** Returns a number that changes when another program changes nf_tables. */
  foreignChanges(): number {
    const tables = [...this.#tables.values()];
    return tables.reduce((rest, { commits }) => rest - commits, tables[0]!.generation());
  }

  /** Writes what has changed since the last call. */
  update(facts: HostFacts, frontends: readonly Frontend[]): void {
    for (const [family, table] of this.#tables)
      table.update(tableOf(family, facts, frontends, !this.withoutInput.has(family)));
  }

  /** Writes what differs from the kernel's tables. Returns whether they were not as last written. */
  repair(facts: HostFacts, frontends: readonly Frontend[], chains: readonly Chain[]): boolean {
    const results = [...this.#tables].map(([family, table]) => {
      const content = (takesInput: boolean): TableContent => tableOf(family, facts, frontends, takesInput);
      try {
        const wasDamaged = table.repair(content(true), chains);
        this.withoutInput.delete(family);
        return wasDamaged;
      } catch {
        const wasDamaged = table.repair(content(false), chains);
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
}

/** Removes weir's tables of these families. Releases up to a5d2c4af have one of the family `inet`. Idempotent. */
export function removeTables(chains: readonly Chain[], families: readonly Chain['family'][]): void {
  for (const family of families)
    if (chains.some((chain) => chain.family === family && chain.table === TABLE))
      removeNftTable({ family, table: TABLE });
}
