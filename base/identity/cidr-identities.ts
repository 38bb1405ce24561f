import { BugError, parseCidr } from '../core/index.ts';
import { FIRST_CIDR_IDENTITY, type Identity, isCidrIdentity } from './identity.ts';

/** The identity of a CIDR in the policy. */
export interface CidrIdentity extends Identity {
  cidr: string;
}

/**
 * Allocates identity numbers for the CIDRs in the policy. The numbers are local to this host and not stored. A number is
 * never reused, so that an old connection tracking entry cannot match another CIDR.
 */
export class CidrIdentities {
  readonly #byCidr = new Map<string, CidrIdentity>();
  readonly #groups = new Map<string, number>();
  #next = FIRST_CIDR_IDENTITY;

  /**
   * `known` are the CIDRs that are in the kernel's maps from an earlier run. They keep their numbers. `used` are other
   * numbers in these maps.
   */
  constructor(known: Iterable<{ cidr: string; id: number }> = [], used: Iterable<number> = []) {
    for (const id of used) this.#next = Math.max(this.#next, id + 1);
    for (const { cidr, id } of known) {
      this.#byCidr.set(cidr, { id, cidr, labels: [`cidr:${cidr}`] });
      this.#next = Math.max(this.#next, id + 1);
    }
  }

  /** Returns the number of a group of external addresses that rules treat alike. The same key has the same number. */
  ofGroup(key: string): number {
    let id = this.#groups.get(key);
    if (id === undefined) this.#groups.set(key, (id = this.#allocate()));
    return id;
  }

  /** Gives a group that has no number yet one of `used`, which no other group may get. */
  restoreGroup(key: string, id: number): void {
    if (!this.#groups.has(key)) this.#groups.set(key, id);
  }

  /** Replaces the set of CIDRs and returns their identities. CIDRs that stay in the set keep their numbers. */
  replace(cidrs: Iterable<string>): CidrIdentity[] {
    const next = new Set([...cidrs].map((cidr) => parseCidr(cidr).text));
    for (const cidr of this.#byCidr.keys()) if (!next.has(cidr)) this.#byCidr.delete(cidr);
    for (const cidr of next) if (!this.#byCidr.has(cidr)) this.#add(cidr);
    return this.list();
  }

  list(): CidrIdentity[] {
    return [...this.#byCidr.values()].toSorted((a, b) => a.id - b.id);
  }

  #add(cidr: string): void {
    this.#byCidr.set(cidr, { id: this.#allocate(), cidr, labels: [`cidr:${cidr}`] });
  }

  #allocate(): number {
    const id = this.#next++;
    if (!isCidrIdentity(id)) throw new BugError('no CIDR identity is free');
    return id;
  }
}
