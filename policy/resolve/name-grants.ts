/**
 * Sorts the addresses in a container's DNS answers into a few classes, so that the policy for them can be compiled before
 * any name is resolved.
 *
 * A "grant" is a part of the container's egress rules that applies to an address or does not: an item with DNS names or
 * CIDRs, or a secret. Items that differ only in their names are one grant. Addresses with the same grants get the same
 * verdicts, and so share an identity. A set of grants is a number with one bit for each.
 *
 * For example, `a.example:443, b.example:443, c.example:22` has two grants. The addresses of `a.example` and `b.example`
 * have the first, those of `c.example` the second, and an address of both `a.example` and `c.example` has both.
 *
 * The agent and the resolver process both use this class. named-peers.ts builds its table from the rules.
 */
import { type Cidr, PrefixTable } from '../../base/core/index.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import type { Peer } from './isolation.ts';
import { NameSelectors } from './name-selectors.ts';
import { selectorsAt } from './public-address.ts';

/** A set of grants. */
export type Grants = bigint;

/** The selectors that match the names of an address, and the narrowest CIDR of the rules around it. */
export type Named = NonNullable<Peer['named']>;

/** The grants of one subject. It survives a structured clone. */
export interface GrantTable {
  /** The grants of each selector of DNS names. */
  selectors: Map<string, Grants>;
  /** The grants of each CIDR, including those of the CIDRs around it. */
  ranges: Map<string, Grants>;
  /** The grants that apply only at public addresses. */
  onlyPublic: Grants;
  /** The grants of names or ports for which the proxy intercepts TLS. The proxy needs each address that has one of them. */
  intercepted: Grants;
  /** Whether the proxy needs every address: a denial of requests to `*` also holds at private ones, which get no grant. */
  interceptsAll: boolean;
}

export class NameGrants {
  readonly table: GrantTable;
  readonly #selectors: NameSelectors;
  readonly #ranges: PrefixTable<string>;

  constructor(table: GrantTable) {
    this.table = table;
    this.#selectors = new NameSelectors(table.selectors.keys());
    this.#ranges = new PrefixTable(Array.from(table.ranges.keys(), (cidr) => [cidr, cidr] as const));
  }

  /** Returns the selectors that select a name. */
  selecting(name: string): string[] {
    return this.#selectors.selecting(name);
  }

  /** Returns the narrowest CIDR of the rules that contains an address. */
  rangeOf(address: string): string | undefined {
    return this.#ranges.find(address);
  }

  /** Describes an address whose names match `selectors`. `site` has the IPv6 ranges around the host's addresses. */
  at(address: string, selectors: readonly string[], site: readonly Cidr[]): Named {
    return { selectors: selectorsAt(address, selectors, site), within: this.rangeOf(address) };
  }

  /** Whether the proxy must know an address with these grants before it can serve its connections. */
  needsProxy(grants: Grants): boolean {
    return this.table.interceptsAll || (grants & this.table.intercepted) !== 0n;
  }

  /** Returns the grants of an address. It has none unless one of them is for a name. */
  of({ selectors, within }: Named): Grants {
    const { table } = this;
    let grants = 0n;
    for (const selector of selectors) grants |= table.selectors.get(selector) ?? 0n;
    if (!selectors.includes(PUBLIC_NAMES)) grants &= ~table.onlyPublic;
    return grants === 0n || within === undefined ? grants : grants | (table.ranges.get(within) ?? 0n);
  }
}
