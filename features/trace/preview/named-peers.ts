import type { CidrIdentities } from '../../../base/identity/index.ts';
import { exampleName, type NameSelectors, type Peer } from '../../../policy/index.ts';

export interface NamedPeersOptions {
  /** The selectors of DNS names in the rules. */
  selectors: NameSelectors;
  /** The names that have resolved to each address. */
  resolved: ReadonlyMap<string, readonly string[]>;
  identities: CidrIdentities;
  /** Returns the closest CIDR of the rules around an address. */
  rangeOf: (address: string) => string | undefined;
  /** The CIDR of the rules that contains all addresses, if there is one. */
  everywhere: string | undefined;
}

/** The peers of a comparison for DNS names: one for each selector, and for resolved addresses that rules treat otherwise. */
export class NamedPeers {
  readonly byAddress = new Map<string, Peer>();
  readonly #byId = new Map<number, Peer>();
  readonly #identities: CidrIdentities;

  constructor({ selectors, resolved, identities, rangeOf, everywhere }: NamedPeersOptions) {
    this.#identities = identities;
    for (const selector of selectors)
      this.#add(selectors.selecting(exampleName(selector)), everywhere, [`fqdn:${selector}`]);
    for (const [address, names] of resolved) {
      const selecting = [...new Set(names.flatMap((name) => selectors.selecting(name)))];
      if (selecting.length === 0) continue;
      const within = rangeOf(address);
      const labels = [
        ...selecting.map((each) => `fqdn:${each}`),
        ...(within === undefined ? [] : [`cidr:${within}`]),
      ];
      this.byAddress.set(address, this.#add(selecting, within, labels));
    }
  }

  list(): Peer[] {
    return [...this.#byId.values()];
  }

  #add(selectors: readonly string[], within: string | undefined, labels: string[]): Peer {
    const id = this.#identities.ofGroup(JSON.stringify([selectors.toSorted(), within]));
    const peer = this.#byId.get(id) ?? { id, labels, named: { selectors, within } };
    this.#byId.set(id, peer);
    return peer;
  }
}
