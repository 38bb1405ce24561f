/**
 * Builds the part of weir's nftables table for Kubernetes' node ports and external addresses. There may be thousands,
 * so they are elements of sets, and changing one costs the same however many there are. Only ports with affinity or
 * source ranges have chains of their own.
 */
import type { Family } from '../../../base/core/index.ts';
import { LiveSet, nft, type NftSet, type TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { isWildcard } from '../service/port-table.ts';
import { spreadByWeight } from '../service/slots.ts';
import {
  backendMap,
  backendValue,
  chooseFromMap,
  clientSets,
  keepingChain,
  matchFrontend,
  frontendName,
  sourceChain,
} from './backend-rules.ts';
import { EXPOSED, PUBLISHED } from './marks.ts';

/**
 * The sets and chains for one kind of port: either the node ports, which are open on all addresses of the host, or the
 * ports on external addresses.
 */
class PortGroup {
  readonly name: string;
  readonly ports: LiveSet;
  /** The ports that have no backend and reject their clients. */
  readonly #refused: LiveSet;
  /** One map from port and slot to backend for each number of slots, because a rule needs that number as a constant. */
  readonly #choices = new Map<number, LiveSet>();
  /** The chains of the ports with affinity or source ranges, by `frontendName`. */
  readonly #special = new Map<string, TableContent & { entry: nft.Rule }>();
  readonly #family: Family;
  readonly #key: readonly nft.Field[];

  constructor(name: string, family: Family, key: readonly nft.Field[]) {
    this.name = name;
    this.#family = family;
    this.#key = key;
    this.ports = new LiveSet({ name, key });
    this.#refused = new LiveSet({ name: `${name}-refused`, key });
  }

  /** Adds a frontend, or removes one that was added. */
  put(frontend: Frontend, isPresent: boolean): void {
    const { address, protocol, port, targets, affinitySeconds, isDropped } = frontend;
    const key = `${isWildcard(address) ? '' : `${address} `}${protocol} ${port}`;
    const write = (set: LiveSet, at: string, data = ''): void => set.put(at, isPresent ? data : undefined);
    write(this.ports, key);
    if (targets.length === 0 && !isDropped) write(this.#refused, key);
    const slots = affinitySeconds ? [] : spreadByWeight(targets);
    for (const [slot, target] of slots.entries())
      write(this.#choiceMap(slots.length), `${key} ${slot}`, backendValue(target));
    const special = isPresent ? this.#specialChains(frontend) : undefined;
    if (special === undefined) this.#special.delete(frontendName(frontend));
    else this.#special.set(frontendName(frontend), special);
  }

  /** Returns the sets and chains of these ports. */
  content(): TableContent {
    const family = this.#family;
    const choices = [...this.#choices].filter(([, map]) => map.elements.size > 0);
    const special = [...this.#special.values()];
    const choose = choices.map(([slots, map]) =>
      chooseFromMap(family, map, slots, [nft.SOURCE[family], nft.SOURCE_PORT]),
    );
    const labels = [[nft.addLabel(PUBLISHED)], [nft.addLabel(EXPOSED)]];
    return {
      sets: [
        this.ports,
        this.#refused,
        ...choices.map(([, map]) => map),
        ...special.flatMap(({ sets }) => sets),
      ],
      chains: [
        {
          name: this.name,
          rules: [...labels, ...special.map(({ entry }) => entry), [nft.goTo(this.#choice)]],
        },
        {
          name: this.#choice,
          rules: [...choose, [nft.inSet(this.#refused), nft.reject(family)], [nft.drop]],
        },
        ...special.flatMap(({ chains }) => chains),
      ],
    };
  }

  /** Marks the changes of the sets as written, and forgets the maps that have become empty. */
  settle(): void {
    for (const set of [this.ports, this.#refused, ...this.#choices.values()]) set.settle();
    for (const [slots, map] of this.#choices) if (map.elements.size === 0) this.#choices.delete(slots);
  }

  get #choice(): string {
    return `${this.name}-choice`;
  }

  #choiceMap(slots: number): LiveSet {
    const map =
      this.#choices.get(slots) ??
      new LiveSet(backendMap(`${this.#choice}-of-${slots}`, this.#family, this.#key));
    this.#choices.set(slots, map);
    return map;
  }

  #specialChains(frontend: Frontend): (TableContent & { entry: nft.Rule }) | undefined {
    const keeping = frontend.affinitySeconds && frontend.targets.length > 0 ? [keepingChain(frontend)] : [];
    const chains = [...sourceChain(frontend, keeping[0]?.name ?? this.#choice), ...keeping];
    if (chains[0] === undefined) return undefined;
    return {
      sets: clientSets(frontend),
      chains,
      entry: [...matchFrontend(frontend), nft.goTo(chains[0].name)],
    };
  }
}

export class ExposedRules {
  readonly #everywhere: PortGroup;
  readonly #single: PortGroup;
  /** The external addresses, and the number of ports of each. */
  readonly #addresses: LiveSet;
  readonly #uses = new Map<string, number>();

  constructor(family: Family) {
    const port = [nft.PROTOCOL, nft.PORT];
    this.#everywhere = new PortGroup('node-ports', family, port);
    this.#single = new PortGroup('external-ports', family, [nft.DESTINATION[family], ...port]);
    this.#addresses = new LiveSet({ name: 'external', key: [nft.DESTINATION[family]] });
  }

  /** Adds a frontend of this family, or removes one that was added. */
  put(frontend: Frontend, isPresent: boolean): void {
    const { address } = frontend;
    if (isWildcard(address)) return this.#everywhere.put(frontend, isPresent);
    this.#single.put(frontend, isPresent);
    const uses = (this.#uses.get(address) ?? 0) + (isPresent ? 1 : -1);
    if (uses > 0) this.#uses.set(address, uses);
    else this.#uses.delete(address);
    this.#addresses.put(address, uses > 0 ? '' : undefined);
  }

  content(): ExposedContent {
    const parts = [this.#single.content(), this.#everywhere.content()];
    return {
      nodePorts: this.#everywhere.ports,
      externalPorts: this.#single.ports,
      addresses: this.#addresses,
      sets: [this.#addresses, ...parts.flatMap(({ sets }) => sets)],
      chains: parts.flatMap(({ chains }) => chains),
    };
  }

  /** Marks the changes as written. Call it after the content was written. */
  settle(): void {
    for (const each of [this.#everywhere, this.#single, this.#addresses]) each.settle();
  }
}

/** Each set of ports has a chain of the same name, which translates, refuses or drops their clients. */
export interface ExposedContent extends TableContent {
  nodePorts: NftSet;
  externalPorts: NftSet;
  addresses: NftSet;
}
