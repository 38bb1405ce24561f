/**
 * Builds the part of weir's nftables table that sends clients of Kubernetes Services from other machines to a backend,
 * with DNAT. It covers node ports and ports on external addresses, which the code calls "exposed". There may be
 * thousands, so they are elements of sets and maps, and changing one costs the same however many there are. Only ports
 * with session affinity or with a list of allowed source ranges have chains of their own.
 *
 * The backends of a port form a list in which each appears in proportion to its weight, and a hash of the client
 * selects a position in it. For example, the node port 30080/tcp with two equal backends has the elements "6
 * 30080 0" and "6 30080 1" in the map `node-ports-choice-of-2`.
 *
 * A `LiveSet` is an nftables set that records its changes, so that only these are written to the kernel.
 */
import type { Family } from '../../../base/core/index.ts';
import { LiveSet, nft, type NftSet, type TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { isWildcard } from '../service/port-table.ts';
import { spreadByWeight } from '../service/weights.ts';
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
  /**
   * One map from port and position to backend for each number of positions, because a rule needs that number as a
   * constant.
   */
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
    const positions = affinitySeconds ? [] : spreadByWeight(targets);
    for (const [position, target] of positions.entries())
      write(this.#choiceMap(positions.length), `${key} ${position}`, backendValue(target));
    const special = isPresent ? this.#specialChains(frontend) : undefined;
    if (special === undefined) this.#special.delete(frontendName(frontend));
    else this.#special.set(frontendName(frontend), special);
  }

  /** Returns the sets and chains of these ports. */
  content(): TableContent {
    const family = this.#family;
    const choices = [...this.#choices].filter(([, map]) => map.elements.size > 0);
    const special = [...this.#special.values()];
    const choose = choices.map(([positions, map]) =>
      chooseFromMap(family, map, positions, [nft.SOURCE[family], nft.SOURCE_PORT]),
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
          rules: [...labels, ...special.map(({ entry }) => entry), [nft.goTo(this.#choiceChain)]],
        },
        {
          name: this.#choiceChain,
          rules: [...choose, [nft.inSet(this.#refused), nft.reject(family)], [nft.drop]],
        },
        ...special.flatMap(({ chains }) => chains),
      ],
    };
  }

  /** Marks the changes of the sets as written, and forgets the maps that have become empty. */
  settle(): void {
    for (const set of [this.ports, this.#refused, ...this.#choices.values()]) set.settle();
    for (const [positions, map] of this.#choices)
      if (map.elements.size === 0) this.#choices.delete(positions);
  }

  get #choiceChain(): string {
    return `${this.name}-choice`;
  }

  #choiceMap(positions: number): LiveSet {
    const map =
      this.#choices.get(positions) ??
      new LiveSet(backendMap(`${this.#choiceChain}-of-${positions}`, this.#family, this.#key));
    this.#choices.set(positions, map);
    return map;
  }

  #specialChains(frontend: Frontend): (TableContent & { entry: nft.Rule }) | undefined {
    const affinityChains =
      frontend.affinitySeconds && frontend.targets.length > 0 ? [keepingChain(frontend)] : [];
    const chains = [
      ...sourceChain(frontend, affinityChains[0]?.name ?? this.#choiceChain),
      ...affinityChains,
    ];
    if (chains[0] === undefined) return undefined;
    return {
      sets: clientSets(frontend),
      chains,
      entry: [...matchFrontend(frontend), nft.goTo(chains[0].name)],
    };
  }
}

export class ExposedRules {
  readonly #nodePorts: PortGroup;
  readonly #externalPorts: PortGroup;
  /** The external addresses, and the number of ports of each. */
  readonly #addresses: LiveSet;
  readonly #uses = new Map<string, number>();

  constructor(family: Family) {
    const port = [nft.PROTOCOL, nft.PORT];
    this.#nodePorts = new PortGroup('node-ports', family, port);
    this.#externalPorts = new PortGroup('external-ports', family, [nft.DESTINATION[family], ...port]);
    this.#addresses = new LiveSet({ name: 'external', key: [nft.DESTINATION[family]] });
  }

  /** Adds a frontend of this family, or removes one that was added. */
  put(frontend: Frontend, isPresent: boolean): void {
    const { address } = frontend;
    if (isWildcard(address)) return this.#nodePorts.put(frontend, isPresent);
    this.#externalPorts.put(frontend, isPresent);
    const uses = (this.#uses.get(address) ?? 0) + (isPresent ? 1 : -1);
    if (uses > 0) this.#uses.set(address, uses);
    else this.#uses.delete(address);
    this.#addresses.put(address, uses > 0 ? '' : undefined);
  }

  content(): ExposedContent {
    const parts = [this.#externalPorts.content(), this.#nodePorts.content()];
    return {
      nodePorts: this.#nodePorts.ports,
      externalPorts: this.#externalPorts.ports,
      addresses: this.#addresses,
      sets: [this.#addresses, ...parts.flatMap(({ sets }) => sets)],
      chains: parts.flatMap(({ chains }) => chains),
    };
  }

  /** Marks the changes as written. Call it after the content was written. */
  settle(): void {
    for (const each of [this.#nodePorts, this.#externalPorts, this.#addresses]) each.settle();
  }
}

/** Each set of ports has a chain of the same name, which translates, refuses or drops their clients. */
export interface ExposedContent extends TableContent {
  nodePorts: NftSet;
  externalPorts: NftSet;
  addresses: NftSet;
}
