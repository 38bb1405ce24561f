/** Replaces what only Kubernetes can resolve in the rules of an object: ipBlocks, Services, entities and named ports. */
import { parseCidr } from '../../../base/core/index.ts';
import { ALL_PODS } from '../../../policy/index.ts';
import type {
  ApiObject,
  CidrRange,
  EgressItem,
  Entity,
  IngressItem,
  LabelSelector,
  Rule,
} from '../../../policy/index.ts';
import type { Facts } from './facts.ts';
import { IpBlock } from './ip-blocks.ts';
import { withPortNumbers } from './named-ports.ts';

const API_SERVER = 'default/kubernetes';
const FROM_HOST: IngressItem = { fromEntities: ['host'] };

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
  /** As in Cilium, the address ranges of its kinds match neither pods nor this host. */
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

  /** `cluster` allows no container outside of Kubernetes, but denies those too. */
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
