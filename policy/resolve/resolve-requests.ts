/**
 * Computes the entries of the request map. A request must be allowed by each layer: the rules without a source, and those
 * of each source. Within a layer, allows add up, so one without rules on requests lifts the restriction. The default
 * isolation does not. Secrets belong to no layer: they only join the filter for the ports of their names.
 */
import {
  type Grant,
  intersectFilters,
  type LabelSecrets,
  uniteGrants,
  withDenials,
  withSecrets,
} from '../requests/combine.ts';
import type { RequestFilter } from '../requests/filter.ts';
import { isHttp } from '../requests/port-rule.ts';
import type { DeniedSite } from '../rule.ts';
import { SECRET_PORT, secretNames, secretTarget } from '../secret-target.ts';
import type { CompiledItem, CompiledRule } from './compile.ts';
import { type Direction, entryCovers, PEER_ANY, PEER_WORLD, type PortSet, TCP } from './entry.ts';
import { portSetsOfRule } from './item-ports.ts';
import { DISTANCES, lookupOrder, type RequestEntry } from './request-entry.ts';

/** What `resolveRequests` needs of `SubjectPolicy`. */
interface Subject {
  rules: readonly CompiledRule[];
  peersOf(direction: Direction, item: CompiledItem, rule: CompiledRule): Set<number>;
  namedPeersOf(names: readonly string[]): Iterable<number>;
}

/** TCP ports that a rule allows: for all requests, or for those of a port rule. Or the port of the rule's secret. */
interface Allow extends Grant {
  /** Position among the allows of the subject. */
  order: number;
  layer: string;
  ports: PortSet[];
  isOfSecret: boolean;
  /** Set for an entry of `weir.egress-deny`, which allows nothing either. */
  denied?: DeniedSite;
}

/**
 * Returns the entries of a subject. Those for a peer do not depend on which other peers exist. With `isShared`, the
 * addresses of DNS names get one filter where they can.
 */
export function resolveRequests(direction: Direction, subject: Subject, isShared: boolean): RequestEntry[] {
  const restricted = distinct([
    ...subject.rules.flatMap(({ items }) => items[direction]).flatMap((item) => restrictedPorts(item)),
    ...secretRules(direction, subject).flatMap(secretPorts),
    ...denyingRules(direction, subject).flatMap(deniedPorts),
  ]);
  if (restricted.length === 0) return [];
  const allows = new Allows(direction, subject, restricted);
  return allows.peers.flatMap((peer) => {
    // The datapath looks no further without an entry for any peer.
    const ports = distinct([...(peer === PEER_ANY ? restricted : []), ...allows.portsOf(peer)]);
    return ports.map((set) => allows.entryOf(peer, set, isShared));
  });
}

function secretRules(direction: Direction, { rules }: Subject): CompiledRule[] {
  return direction === 'egress' ? rules.filter(({ rule }) => rule.secret !== undefined) : [];
}

function secretPorts({ rule }: CompiledRule): PortSet[] {
  return distinct(
    (rule.secret?.names ?? []).map((text) => ({
      protocol: TCP,
      port: secretTarget(text).port,
      portBits: 16,
    })),
  );
}

function denyingRules(direction: Direction, { rules }: Subject): CompiledRule[] {
  return direction === 'egress' ? rules.filter(({ rule }) => rule.denies !== undefined) : [];
}

function deniedPorts({ rule: { denies } }: CompiledRule): PortSet[] {
  return denies === undefined || denies.ports.length === 0 ? [] : portSetsOfRule({ ports: denies.ports });
}

function hasNames({ rule }: CompiledRule): boolean {
  return (rule.secret?.names ?? []).length > 0;
}

function labelSecrets(rules: readonly CompiledRule[]): LabelSecrets {
  const namesOf = (some: CompiledRule[]): string[] =>
    some.flatMap(({ rule }) => rule.secret?.name ?? []).toSorted();
  const missing = namesOf(rules.filter((rule) => !hasNames(rule)));
  return { secrets: namesOf(rules.filter(hasNames)), ...(missing.length > 0 && { missing }) };
}

function allowSource({ number, rule }: CompiledRule): Pick<Allow, 'rule' | 'layer' | 'isOfSecret'> {
  return { rule: number, layer: rule.layer ?? '', isOfSecret: rule.secret !== undefined };
}

function restrictedPorts({ portRules = [] }: CompiledItem): PortSet[] {
  return portRules.flatMap(({ ports, requests }) => (requests === undefined ? [] : tcpPorts(ports)));
}

/** The allows of a subject that concern ports with rules on requests, by peer. */
class Allows {
  readonly #direction: Direction;
  readonly #byPeer = new Map<number, Allow[]>([[PEER_ANY, []]]);
  /** The allows for DNS names and secrets, whether or not these have addresses. */
  readonly #named: Allow[] = [];
  /** The filters by their allows, so that entries with the same ones share an object. */
  readonly #filters = new Map<string, RequestFilter | undefined>();
  /** The subject's secrets. A filter has all of them or none, so that the addresses of their names share a slot. */
  readonly #secrets: LabelSecrets;
  #count = 0;

  constructor(direction: Direction, subject: Subject, restricted: readonly PortSet[]) {
    this.#direction = direction;
    const isRestricted = (set: PortSet): boolean =>
      restricted.some((each) => entryCovers(each, set) || entryCovers(set, each));
    for (const rule of subject.rules) {
      for (const item of rule.items[direction]) {
        if (item.verdict === 'deny' || item.dns !== undefined) continue;
        for (const { ports, requests } of item.portRules ?? [{ ports: item.ports }]) {
          const { names } = item.peers;
          const allow = {
            ...allowSource(rule),
            ports: tcpPorts(ports).filter(isRestricted),
            requests,
            names,
          };
          if (allow.ports.length > 0) this.#add(allow, subject.peersOf(direction, item, rule));
        }
      }
    }
    for (const rule of denyingRules(direction, subject)) this.#addDenial(rule);
    const ofSecrets = secretRules(direction, subject);
    this.#secrets = labelSecrets(ofSecrets);
    for (const rule of ofSecrets)
      for (const set of secretPorts(rule)) {
        const names = secretNames(rule.rule.secret?.names, set.port);
        this.#add(
          { ...allowSource(rule), ports: [set], requests: undefined, names },
          subject.namedPeersOf(names),
        );
      }
  }

  get peers(): number[] {
    return [...this.#byPeer.keys()];
  }

  /**
   * Returns the prefixes for which a peer needs entries: where it has an allow of its own and rules on requests apply to
   * it, divided wherever an allow for it begins or ends.
   */
  portsOf(peer: number): PortSet[] {
    const all = this.#of(DISTANCES.flatMap((distance) => lookupOrder(peer, distance)));
    const own = allowedPorts(this.#of([peer]));
    const restricted = allowedPorts(
      all.filter((allow) => (allow.requests ?? allow.denied) !== undefined || allow.isOfSecret),
    );
    return allowedPorts(all).filter((set) => covers(own, set) && covers(restricted, set));
  }

  entryOf(peer: number, set: PortSet, isShared: boolean): RequestEntry {
    const entry: RequestEntry = { direction: this.#direction, peer, port: set.port, portBits: set.portBits };
    for (const distance of DISTANCES) {
      const covering = this.#of(lookupOrder(peer, distance)).filter(({ ports }) => covers(ports, set));
      const isNamed = isShared && covering.some(({ names }) => names.length > 0);
      const named = isNamed ? this.#named.filter(({ ports }) => covers(ports, set)) : [];
      const filter = this.#combineAllows(
        covering.toSorted((a, b) => a.order - b.order),
        named,
        set.port,
      );
      if (filter !== undefined) entry[distance] = filter;
    }
    return entry;
  }

  /** Any outside address may serve a denied name. */
  #addDenial(rule: CompiledRule): void {
    const allow = { ...allowSource(rule), ports: deniedPorts(rule), requests: undefined, names: [] };
    if (rule.rule.denies) this.#add({ ...allow, denied: rule.rule.denies.site }, [PEER_WORLD]);
  }

  #add(added: Omit<Allow, 'order'>, peers: Iterable<number>): void {
    const allow = { ...added, order: this.#count++ };
    if (allow.names.length > 0 || allow.isOfSecret) this.#named.push(allow);
    for (const peer of peers) {
      const allows = this.#byPeer.get(peer);
      if (allows === undefined) this.#byPeer.set(peer, [allow]);
      else allows.push(allow);
    }
  }

  #of(peers: readonly number[]): Allow[] {
    return [...new Set([...new Set(peers)].flatMap((peer) => this.#byPeer.get(peer) ?? []))];
  }

  #combineAllows(
    covering: readonly Allow[],
    named: readonly Allow[],
    port: number,
  ): RequestFilter | undefined {
    const denials = covering.flatMap(({ rule, denied }) => (denied ? { rule, match: denied } : []));
    const orders = [covering, named].map((list) => list.map(({ order }) => order).join());
    const key = [...orders, denials.length > 0 && port].join(' ');
    if (!this.#filters.has(key)) {
      const allows = covering.filter(({ denied }) => denied === undefined);
      const filter = directionFilter(this.#direction, allows, named);
      const ofSecret = [...allows, ...(filter === undefined ? [] : named)].find((allow) => allow.isOfSecret);
      const secretPort = ofSecret?.ports[0]?.port ?? SECRET_PORT;
      const label = { ...this.#secrets, ...(secretPort !== SECRET_PORT && { secretPort }) };
      this.#filters.set(
        key,
        withDenials(ofSecret === undefined ? filter : withSecrets(filter, label), denials, port),
      );
    }
    return this.#filters.get(key);
  }
}

function directionFilter(
  direction: Direction,
  allows: readonly Allow[],
  named: readonly Allow[],
): RequestFilter | undefined {
  const names = new Set(allows.flatMap(({ layer, isOfSecret }) => (isOfSecret ? [] : layer)));
  const layers = [...names].toSorted().map((name): SharedLayer => {
    const isOwn = ({ layer, isOfSecret }: Allow): boolean => layer === name && !isOfSecret;
    return sharedLayer(allows.filter(isOwn), named.filter(isOwn));
  });
  const unions = layers.map(({ grants }) => uniteGrants(grants));
  const limits = unions.slice(names.has('') ? 1 : 0).filter((union) => union !== undefined).length;
  const all = intersectFilters(unions.filter((union) => union !== undefined));
  const filter = all && limits > 0 && direction === 'egress' ? { ...all, limits } : all;
  const unopenedAt = layers.flatMap((layer) => (layer.unopenedAt ? [[...layer.unopenedAt]] : []));
  return filter?.kind === 'tls' && unopenedAt.length > 0 ? { ...filter, unopenedAt } : filter;
}

function tcpPorts(sets: readonly PortSet[]): PortSet[] {
  return sets
    .filter(({ protocol }) => protocol === 0 || protocol === TCP)
    .map((set) => ({ ...set, protocol: TCP }));
}

function allowedPorts(allows: readonly Allow[]): PortSet[] {
  return distinct(allows.flatMap(({ ports }) => ports));
}

function covers(sets: readonly PortSet[], inner: PortSet): boolean {
  return sets.some((set) => entryCovers(set, inner));
}

function distinct(sets: readonly PortSet[]): PortSet[] {
  return [...new Map(sets.map((set) => [set.port * 17 + set.portBits, set])).values()];
}

export interface SharedLayer {
  grants: readonly Grant[];
  /** Selectors of the names to whose addresses connections may go unopened. Absent: `grants` need no such check. */
  unopenedAt?: readonly string[];
}

/**
 * Gives all addresses of a subject's DNS names one filter. The datapath resets a connection whose filter changes, and
 * sites share addresses: otherwise the answer for one name would end the connections to another.  The shared filter
 * allows no more. The proxy opens a name only at its own addresses, and `unopenedAt` keeps the other names away from
 * the addresses of opened ones, whose servers could take them for these. `own` are the grants of one layer for an
 * address, and `named` all its grants for DNS names on these ports, in order.
 */
export function sharedLayer(own: readonly Grant[], named: readonly Grant[]): SharedLayer {
  const passesProxy = own.some(isOpened) || own.every(({ requests }) => requests !== undefined);
  const others = named.filter((grant) => !isOpened(grant));
  const canShare =
    passesProxy &&
    named.some(isOpened) &&
    own.every((grant) => named.includes(grant)) &&
    others.every(isPlain);
  if (!canShare) return { grants: own };
  // a layer has one list of addresses, which cannot tell several grants apart
  if (others.length > 1) return { grants: named.filter((grant) => isOpened(grant) || own.includes(grant)) };
  return { grants: named, unopenedAt: others[0]?.names ?? [] };
}

function isOpened({ requests }: Grant): boolean {
  return requests?.opened !== undefined;
}

/** Whether a grant lets the TLS of its own names pass, and that of no others. */
function isPlain({ requests, names }: Grant): boolean {
  if (requests === undefined) return true;
  const { serverNames = [], rules } = requests;
  const hasOtherRules = isHttp(requests) || (rules?.kafka ?? []).length > 0;
  return !hasOtherRules && serverNames.every((name) => names.includes(name));
}
