/**
 * Lets rules name address ranges outside the cluster, such as 192.0.2.0/24. weir's BPF programs do not compare
 * addresses with rules. They map each address to a number, its identity, and look that number up in the policy. So each
 * CIDR that a rule names needs such a number, as a container does, and this file allocates them.
 */
import { BugError, parseCidr } from '../core/index.ts';
import { FIRST_CIDR_IDENTITY, FIRST_NAMED_IDENTITY, type Identity } from './identity.ts';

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
   * Starts with the numbers of an earlier run. `known` are the CIDRs that are still in the kernel's maps, and keep
   * their numbers. `used` are the other numbers in these maps, which are not allocated again.
   */
  constructor(known: Iterable<{ cidr: string; id: number }> = [], used: Iterable<number> = []) {
    for (const id of used) this.#next = Math.max(this.#next, id + 1);
    for (const { cidr, id } of known) {
      this.#byCidr.set(cidr, { id, cidr, labels: [`cidr:${cidr}`] });
      this.#next = Math.max(this.#next, id + 1);
    }
  }

  /**
   * Returns the number of a group of external addresses that rules treat alike, such as the addresses that DNS has
   * returned for the same name pattern. The caller chooses a `key` that describes the group, and the same key always
   * gets the same number.
   */
  ofGroup(key: string): number {
    let id = this.#groups.get(key);
    if (id === undefined) this.#groups.set(key, (id = this.#allocate()));
    return id;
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
    if (id >= FIRST_NAMED_IDENTITY) throw new BugError('no CIDR identity is free');
    return id;
  }
}
