/** Follows the addresses of the names in `unopenedAt` of filters. */
import { selectsName } from '../../../policy/index.ts';
import type { Slot } from '../engine.ts';
import type { ResolvedNames } from './sources.ts';

/** Audit mode lets pass what the rules deny. */
function addressLists({ egress }: Slot): string[][] | undefined {
  return egress?.filter.kind === 'tls' && !egress.isAudited ? egress.filter.unopenedAt : undefined;
}

export class UnopenedAddresses {
  readonly #names: ResolvedNames;
  /** By selector. */
  #addresses = new Map<string, Set<string>>();
  /** Those that the engine has. */
  #loaded = new Map<string, Set<string>>();

  constructor(names: ResolvedNames) {
    this.#names = names;
  }

  /** Takes the slots in force, and forgets the addresses that have expired. */
  follow(slots: readonly Slot[]): void {
    const selectors = slots.flatMap((slot) => addressLists(slot)?.flat() ?? []);
    this.#addresses = new Map(selectors.map((selector) => [selector, new Set()]));
    if (selectors.length > 0)
      for (const name of new Set(this.#names.list().map((each) => each.name))) this.lacks(name);
  }

  /** Records an answer for a name. Returns whether the engine lacks one of its addresses. */
  lacks(name: string): boolean {
    let isLacking = false;
    for (const [selector, addresses] of this.#addresses) {
      for (const address of selectsName(selector, name) ? this.#names.addressesOf(name) : []) {
        addresses.add(address);
        isLacking ||= this.#loaded.get(selector)?.has(address) !== true;
      }
    }
    return isLacking;
  }

  /** Returns the slots with `unopenedAt`. Call `onLoaded` when the engine has them. */
  complete(slots: readonly Slot[]): { slots: Slot[]; onLoaded(): void } {
    const known = new Map(
      [...this.#addresses].map(([selector, addresses]) => [selector, new Set(addresses)]),
    );
    const addressesOf = (selectors: string[]): Set<string> =>
      new Set(selectors.flatMap((selector) => [...(known.get(selector) ?? [])]));
    const complete = (slot: Slot): Slot => {
      const [first, ...others] = addressLists(slot)?.map(addressesOf) ?? [];
      if (first === undefined) return slot;
      const inAll = [...first].filter((address) => others.every((each) => each.has(address)));
      return { ...slot, unopenedAt: inAll.toSorted() };
    };
    return { slots: slots.map(complete), onLoaded: () => (this.#loaded = known) };
  }
}
