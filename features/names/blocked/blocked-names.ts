/** Takes the domains of `weir block` from features/block, which has the lists, for the resolver (refusals.ts). */
import { Listeners } from '../../../base/core/index.ts';
import type { DomainSet } from './domain-set.ts';
import { EXEMPT, findBlocker } from './matching.ts';

export class BlockedNames {
  /** Called when `sets` has changed. A promise resolves when the change is in force, and must not reject. */
  readonly onChange = new Listeners<[hasToggled: boolean], Promise<void> | void>();
  /** The domains by list, including the exemptions. Empty if no list has a domain. */
  sets: ReadonlyMap<string, DomainSet> = new Map();

  /** Whether any domain is blocked, so that the resolver must see the queries of all containers. */
  get isActive(): boolean {
    return this.sets.size > 0;
  }

  /** Returns the name of the list that blocks a domain, if one does. */
  listOf(name: string): string | undefined {
    return findBlocker(this.sets, name)?.list;
  }

  /** Replaces the domains, and resolves when the resolver has them. */
  async use(sets: ReadonlyMap<string, DomainSet>): Promise<void> {
    const wasActive = this.isActive;
    this.sets = new Map([...sets.keys()].some((list) => list !== EXEMPT) ? sets : []);
    await Promise.all(this.onChange.emit(this.isActive !== wasActive).map(async (each) => each));
  }
}
