/** Replaces what only Kubernetes can resolve in the rules of an object: ipBlocks, Services, entities and named ports. */
import { parseCidr } from '../../../base/core/index.ts';
import { namedPortKey, POD_SOURCE } from '../../../base/identity/index.ts';
import {
  ALL_PODS,
  type ApiObject,
  type CidrRange,
  type EgressItem,
  type Entity,
  type IngressItem,
  intersectSelectors,
  isPortName,
  type LabelSelector,
  type PortRule,
  type Rule,
} from '../../../policy/index.ts';
import type { Facts } from './facts.ts';
import { IpBlock } from './ip-blocks.ts';

const API_SERVER = 'default/kubernetes';
const FROM_HOST: IngressItem = { fromEntities: ['host'] };
const NO_DEFAULT_DENY = { ingress: false, egress: false };

/** Peers of different kinds. An item has only one kind. */
interface Peers {
  pods?: LabelSelector[];
  ranges?: CidrRange[];
  entities?: Entity[];
}

export class Expansion {
  readonly rules: Rule[];
  /** The topics of `Facts` on which they depend. */
  readonly uses = new Set<string>();
  /** The blocks whose label the rules require. */
  readonly blocks: IpBlock[] = [];
  readonly #facts: Facts;
  /** Whether address ranges also match pods. As in Cilium, those of its kinds match neither pods nor this host. */
  readonly #hasBlocks: boolean;

  constructor(kind: ApiObject['kind'], rules: readonly Rule[], facts: Facts) {
    this.#facts = facts;
    this.#hasBlocks = kind === 'NetworkPolicy';
    this.rules = rules.flatMap((rule) =>
      withPortNumbers(this.#expand(rule), (key) => facts.numbersOf(key, this.uses)),
    );
  }

  #expand(rule: Rule): Rule {
    const { ingress, ingressDeny, egress, egressDeny } = rule;
    const enableDefaultDeny = defaultDenyOf(rule);
    // kubelet's probes come from the host
    const allowed = [...(ingress ?? []), ...(enableDefaultDeny.ingress ? [FROM_HOST] : [])];
    return {
      ...rule,
      enableDefaultDeny,
      ...(allowed.length > 0 && { ingress: allowed.flatMap((item) => this.#ingress(item, false)) }),
      ...(ingressDeny && { ingressDeny: ingressDeny.flatMap((item) => this.#ingress(item, true)) }),
      ...(egress && { egress: egress.flatMap((item) => this.#egress(item, false)) }),
      ...(egressDeny && { egressDeny: egressDeny.flatMap((item) => this.#egress(item, true)) }),
    };
  }

  #ingress(item: IngressItem, isDeny: boolean): IngressItem[] {
    const { fromCIDRSet, fromEntities, ...rest } = item;
    const peers = fromCIDRSet
      ? this.#ofRanges(fromCIDRSet)
      : fromEntities && this.#ofEntities(fromEntities, isDeny);
    if (peers === undefined) return [item];
    const { pods, ranges, entities } = merged(peers);
    return [
      ...(pods.length > 0 ? [{ fromEndpoints: pods, ...rest }] : []),
      ...(ranges.length > 0 ? [{ fromCIDRSet: ranges, ...rest }] : []),
      ...(entities.length > 0 ? [{ fromEntities: entities, ...rest }] : []),
    ];
  }

  #egress(item: EgressItem, isDeny: boolean): EgressItem[] {
    const { toCIDRSet, toEntities, toServices, toEndpoints: _replaced, ...rest } = item;
    const ofServices = toServices?.flatMap((service) => {
      const { pods, addresses } = this.#facts.backendsOf(service, this.uses);
      return [{ pods }, this.#ofAddresses(addresses)];
    });
    const peers = toCIDRSet
      ? this.#ofRanges(toCIDRSet)
      : toEntities
        ? this.#ofEntities(toEntities, isDeny)
        : ofServices;
    if (peers === undefined) return [item];
    const { pods, ranges, entities } = merged(peers);
    return [
      ...(pods.length > 0 ? [{ toEndpoints: pods, ...rest }] : []),
      ...(ranges.length > 0 ? [{ toCIDRSet: ranges, ...rest }] : []),
      ...(entities.length > 0 ? [{ toEntities: entities, ...rest }] : []),
    ];
  }

  #ofRanges(ranges: CidrRange[]): Peers[] {
    return [{ ranges }, ...(this.#hasBlocks ? ranges.map((range) => this.#inside(new IpBlock(range))) : [])];
  }

  #inside(block: IpBlock): Peers {
    const { podSubnets, host } = this.#facts.addresses(this.uses);
    const share = block.shareOf(podSubnets);
    if (share === 'some') this.blocks.push(block);
    return {
      pods: { none: [], some: [block.selector], all: [ALL_PODS] }[share],
      entities: block.containsHost(host) ? ['host'] : [],
    };
  }

  /** Returns the peers for entities. `cluster` allows no container outside of Kubernetes, but denies those too. */
  #ofEntities(entities: readonly Entity[], isDeny: boolean): Peers[] {
    return entities.flatMap((entity): Peers[] => {
      if (entity !== 'cluster' && entity !== 'kube-apiserver') return [{ entities: [entity] }];
      const servers = this.#ofAddresses(this.#facts.endpointsOf(API_SERVER, this.uses));
      if (entity === 'kube-apiserver') return [servers];
      return [
        servers,
        isDeny ? { entities: [entity] } : { pods: [ALL_PODS], entities: ['host', 'remote-node'] },
      ];
    });
  }

  #ofAddresses(addresses: readonly string[]): Peers {
    const { host } = this.#facts.addresses(this.uses);
    const isOwn = host.some(({ address }) => addresses.includes(address));
    return {
      ranges: addresses.map((address) => ({ cidr: parseCidr(address).text })),
      entities: isOwn ? ['host'] : [],
    };
  }
}

function merged(all: readonly Peers[]): Required<Peers> {
  return {
    pods: [...new Set(all.flatMap(({ pods = [] }) => pods))],
    ranges: all.flatMap(({ ranges = [] }) => ranges),
    entities: [...new Set(all.flatMap(({ entities = [] }) => entities))],
  };
}

function defaultDenyOf({ enableDefaultDeny, ingress, ingressDeny, egress, egressDeny }: Rule): {
  ingress: boolean;
  egress: boolean;
} {
  return {
    ingress: enableDefaultDeny?.ingress ?? (ingress ?? ingressDeny) !== undefined,
    egress: enableDefaultDeny?.egress ?? (egress ?? egressDeny) !== undefined,
  };
}

/** Returns the numbers that identities have for the key of a label. */
type NumbersOf = (key: string) => string[];

interface Numbered {
  /** Selects the pods whose port has this number. */
  owner: LabelSelector;
  toPorts: PortRule[];
}

/**
 * Replaces the names of ports by numbers. A name means the port that the receiving pod declares, which is a label of
 * its identity. So an item is repeated for each number, and requires that label of the subject or of the peer. The rule
 * must have `enableDefaultDeny`, because it may lose all its items.
 */
export function withPortNumbers(rule: Rule, numbersOf: NumbersOf): Rule[] {
  const { ingress, ingressDeny, egress, egressDeny, endpointSelector = {}, ...shared } = rule;
  const ofEgress = (item: EgressItem): EgressItem[] => [
    ...withoutNames(item),
    ...egressItems(item, numbersOf),
  ];
  const ofIngress = (section: 'ingress' | 'ingressDeny'): Rule[] =>
    (rule[section] ?? []).flatMap((item) =>
      numbered(item, numbersOf).map(({ owner, toPorts }) => ({
        ...shared,
        endpointSelector: intersectSelectors(endpointSelector, owner),
        enableDefaultDeny: NO_DEFAULT_DENY,
        [section]: [{ ...item, toPorts }],
      })),
    );
  const own: Rule = {
    ...rule,
    ...(ingress && { ingress: ingress.flatMap(withoutNames) }),
    ...(ingressDeny && { ingressDeny: ingressDeny.flatMap(withoutNames) }),
    ...(egress && { egress: egress.flatMap(ofEgress) }),
    ...(egressDeny && { egressDeny: egressDeny.flatMap(ofEgress) }),
  };
  return [own, ...ofIngress('ingress'), ...ofIngress('ingressDeny')];
}

/** Returns an item without its named ports. One that has only names is left out: without ports it would match all. */
function withoutNames<Item extends IngressItem | EgressItem>(item: Item): Item[] {
  if (item.toPorts === undefined || item.toPorts.length === 0) return [item];
  const toPorts = item.toPorts
    .map((rule) => ({ ...rule, ports: rule.ports.filter(({ port }) => !isPortName(port)) }))
    .filter(({ ports }) => ports.length > 0);
  return toPorts.length === 0 ? [] : [{ ...item, toPorts }];
}

function egressItems(item: EgressItem, numbersOf: NumbersOf): EgressItem[] {
  const { toEndpoints, toEntities, toCIDR, toCIDRSet, toFQDNs, ...rest } = item;
  const isForAll =
    toEntities?.some((each) => each === 'all' || each === 'cluster') ?? !(toCIDR ?? toCIDRSet ?? toFQDNs);
  const pods = toEndpoints ?? (isForAll ? [ALL_PODS] : []);
  if (pods.length === 0) return [];
  return numbered(item, numbersOf).map(({ owner, toPorts }) => ({
    ...rest,
    toEndpoints: pods.map((selector) => intersectSelectors(selector, owner)),
    toPorts,
  }));
}

function numbered({ toPorts = [] }: IngressItem | EgressItem, numbersOf: NumbersOf): Numbered[] {
  const found: Numbered[] = [];
  for (const rule of toPorts) {
    for (const { port: name, protocol: given } of rule.ports.filter(({ port }) => isPortName(port))) {
      for (const protocol of given === 'ANY' ? (['TCP', 'UDP', 'SCTP'] as const) : [given]) {
        const key = namedPortKey(protocol, name);
        for (const port of numbersOf(key)) {
          const owner = { matchLabels: { [`${POD_SOURCE}:${key}`]: port } };
          found.push({ owner, toPorts: [{ ...rule, ports: [{ port, protocol }] }] });
        }
      }
    }
  }
  return found;
}
