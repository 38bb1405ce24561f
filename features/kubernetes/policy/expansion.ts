/**
 * Rewrites the rules of a Kubernetes policy object, such as a NetworkPolicy, into rules that weir's policy engine can
 * evaluate on its own. Four parts of such an object depend on the cluster's current state (facts.ts): ipBlocks,
 * `toServices`, the entities `cluster` and `kube-apiserver`, and named ports.
 *
 * For example, `toServices` for the Service `shop/db` becomes `toEndpoints` with that Service's pod selector. If the
 * Service changes, the object is expanded again.
 */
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

/** Peers of different kinds. An item of `ingress` or `egress` can have only one kind, so it is split into up to three. */
interface Peers {
  pods?: LabelSelector[];
  ranges?: CidrRange[];
  entities?: Entity[];
}

export class Expansion {
  readonly rules: Rule[];
  /** The "topics" (facts.ts) on which the rules depend, such as `service shop/db`. A change of one expands them again. */
  readonly uses = new Set<string>();
  /** The ipBlocks that cover only some pods. The rules select those pods by the block's label (ip-blocks.ts). */
  readonly blocks: IpBlock[] = [];
  readonly #facts: Facts;
  /** Whether address ranges also match pods and this host. They do in a NetworkPolicy, but not in Cilium's kinds. */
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

  /**
   * Returns the pods and the host that an ipBlock contains. They have identities, so a range alone does not match them.
   */
  #inside(block: IpBlock): Peers {
    const { podSubnets, host } = this.#facts.addresses(this.uses);
    const coverage = block.shareOf(podSubnets);
    if (coverage === 'some') this.blocks.push(block);
    return {
      pods: { none: [], some: [block.selector], all: [ALL_PODS] }[coverage],
      entities: block.containsHost(host) ? ['host'] : [],
    };
  }

  /**
   * Returns the peers for entities. In an allow rule, `cluster` excludes containers outside of Kubernetes; in a deny
   * rule, it includes them.
   */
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

  /**
   * Returns the peers for single addresses. If one is this host's, the entity `host` is added, because no range matches
   * it.
   */
  #ofAddresses(addresses: readonly string[]): Peers {
    const { host } = this.#facts.addresses(this.uses);
    const hasHostAddress = host.some(({ address }) => addresses.includes(address));
    return {
      ranges: addresses.map((address) => ({ cidr: parseCidr(address).text })),
      entities: hasHostAddress ? ['host'] : [],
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

/** Makes default deny explicit, so that it stays if the expansion leaves a direction without items. */
function defaultDenyOf({ enableDefaultDeny, ingress, ingressDeny, egress, egressDeny }: Rule): {
  ingress: boolean;
  egress: boolean;
} {
  return {
    ingress: enableDefaultDeny?.ingress ?? (ingress ?? ingressDeny) !== undefined,
    egress: enableDefaultDeny?.egress ?? (egress ?? egressDeny) !== undefined,
  };
}

/** Returns all port numbers that identities have under the label key of a named port. */
type NumbersOf = (key: string) => string[];

interface Numbered {
  /** Selects the pods whose port has this number. */
  owner: LabelSelector;
  toPorts: PortRule[];
}

/**
 * Replaces named ports by numbers. A name means the port that the receiving pod declares, which is a label of its
 * identity. So an entry is repeated for each number, and requires that label of the receiving pod. For example, if
 * `http` is 80 in some pods and 8080 in others, port 80 is allowed only to the former, and 8080 only to the latter. The
 * rule must have `enableDefaultDeny`, because it may lose all its entries.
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
  const mainRule: Rule = {
    ...rule,
    ...(ingress && { ingress: ingress.flatMap(withoutNames) }),
    ...(ingressDeny && { ingressDeny: ingressDeny.flatMap(withoutNames) }),
    ...(egress && { egress: egress.flatMap(ofEgress) }),
    ...(egressDeny && { egressDeny: egressDeny.flatMap(ofEgress) }),
  };
  return [mainRule, ...ofIngress('ingress'), ...ofIngress('ingressDeny')];
}

/** Returns an item without its named ports. One that has only names is left out: without ports it would match all. */
function withoutNames<Item extends IngressItem | EgressItem>(item: Item): Item[] {
  if (item.toPorts === undefined || item.toPorts.length === 0) return [item];
  const toPorts = item.toPorts
    .map((rule) => ({ ...rule, ports: rule.ports.filter(({ port }) => !isPortName(port)) }))
    .filter(({ ports }) => ports.length > 0);
  return toPorts.length === 0 ? [] : [{ ...item, toPorts }];
}

/** Returns the items for the named ports of an egress item. Only pods have named ports, so other peers are left out. */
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

/** Returns one result for each number that a named port of the item has in any pod. */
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
