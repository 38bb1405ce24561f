/**
 * Makes rules on requests, such as `web:80 GET /public/.*`, take effect: the kernel cannot check them, so their
 * connections must go to a proxy. This file computes a container's entries in the "request map", which tells the
 * datapath which TCP connections to redirect, and with which "filter", the rules that the proxy then applies. (Whether
 * a connection is allowed at all is decided by the policy map: see resolve.ts.)
 *
 * A peer is given by its identity, or by a "class" that stands for many, such as the world. A "grant" is what an item
 * allows on one connection.
 *
 * The datapath uses only the entry for the most specific peer, so each entry must hold the complete result for its peer
 * and ports. This file therefore collects all "allows" that cover them, including those for the peer's class and for any
 * peer, and combines them by layer. One layer consists of the rules without a source, and there is one more for each
 * source, such as a network. Within a layer, allows add up, so an allow without L7 rules lifts the restriction; the
 * default isolation does not. A request must be allowed by every layer. Secrets and the entries of `weir.egress-deny`
 * belong to no layer: they are added to the filter for their ports.
 *
 * For example, a rule allows `web` only `GET /public/.*` on port 80. That yields two entries for port 80: one for the
 * identity of `web`, with an HTTP filter, and one for any peer, without a filter. The datapath first checks that the
 * latter exists, so that ports without L7 rules cost only one lookup. If a second rule of the same layer allows `web`
 * the whole port, `web` needs no filter any more, and its connections bypass the proxy.
 */
import { TCP, TLS_PORTS } from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { isForPublicServers } from '../declared/egress-deny.ts';
import {
  type Grant,
  intersectFilters,
  type LabelSecrets,
  uniteGrants,
  withDenials,
  withSecrets,
} from '../requests/combine.ts';
import { hasRequest } from '../requests/denials.ts';
import type { RequestFilter } from '../requests/filter.ts';
import { isHttp } from '../requests/port-rule.ts';
import { withoutUnsafeNoSni } from '../requests/server-name.ts';
import type { DeniedName } from '../rule.ts';
import { SECRET_PORT, secretNames, secretTarget } from '../secret-target.ts';
import type { CompiledItem, CompiledRule } from './compiled-policy.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import {
  type Direction,
  entryCovers,
  FRONTEND_PEERS,
  PEER_ANY,
  PEER_FRONTEND,
  PEER_WORLD,
  type PortSet,
} from './entry.ts';
import { isOutside } from './isolation.ts';
import { portSetsOfRule } from './item-ports.ts';
import { COPY, DISTANCES, lookupOrder, type RequestEntry, type RequestKey } from './request-entry.ts';

/** What `resolveRequests` needs of `SubjectPolicy`. */
interface Subject {
  rules: readonly CompiledRule[];
  peersOf(direction: Direction, item: CompiledItem, rule: CompiledRule): Set<number>;
  namedPeersOf(names: readonly string[]): Iterable<number>;
}

/**
 * The TCP ports that an item allows, either for all requests or for those of a port rule. The port of a secret and the
 * ports of a denial have this form too, although they allow nothing.
 */
interface Allow extends Grant {
  /** The position among all allows of the subject. It orders the clauses of a filter, and identifies the allow in keys. */
  order: number;
  layer: string;
  ports: PortSet[];
  isOfSecret: boolean;
  /** Set for an entry of `weir.egress-deny`. */
  denied?: DeniedName;
}

/**
 * Returns the request map entries of a subject. The entries for one peer do not depend on which other peers exist. With
 * `isShared`, the addresses of DNS names get the same filter where possible: see `sharedLayer`.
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
    // Every restricted port needs an entry for any peer: without one, the datapath skips the other lookups.
    const ports = distinct([...(peer === PEER_ANY ? restricted : []), ...allows.portsOf(peer)]);
    return ports.flatMap((set) => allows.entriesOf(peer, set, isShared));
  });
}

function isForFrontends({ peers }: CompiledItem): boolean {
  return Object.values(FRONTEND_PEERS).some((peer) => peers.ids.includes(peer));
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

/** Returns the ports of a denial. Those for TLS are also listed apart from a range, because they get another filter. */
function deniedPorts({ rule: { denies } }: CompiledRule): PortSet[] {
  const sets = portSetsOfRule({ ports: denies?.ports ?? [] });
  const tls = TLS_PORTS.map((port) => ({ protocol: TCP, port, portBits: 16 }));
  return distinct([...sets, ...tls.filter((set) => covers(sets, set))]);
}

/** Makes the denials for the host hold whatever the header Host says, because the host answers to many names. */
function withAnyNameOfHost(filter: RequestFilter | undefined): RequestFilter | undefined {
  if (filter?.kind !== 'http' || !filter.denied?.some(({ match }) => match.isHost)) return filter;
  const denied = filter.denied.map(({ rule, match }) => ({
    rule,
    match: match.isHost ? { ...match, anyHost: true as const } : match,
  }));
  return { ...filter, denied };
}

/** Whether the secret of a rule has destinations. A secret that this host lacks has none. */
function hasNames({ rule }: CompiledRule): boolean {
  return (rule.secret?.names ?? []).length > 0;
}

function labelSecrets(rules: readonly CompiledRule[]): LabelSecrets {
  const namesOf = (some: CompiledRule[]): string[] =>
    some.flatMap(({ rule }) => rule.secret?.name ?? []).toSorted();
  const missing = namesOf(rules.filter((rule) => !hasNames(rule)));
  return { secrets: namesOf(rules.filter(hasNames)), ...(missing.length > 0 && { missing }) };
}

function allowSource({
  number,
  rule,
}: CompiledRule): Pick<Allow, 'rule' | 'layer' | 'isOfSecret' | 'isLearning'> {
  const { layer = '', secret, isLearning } = rule;
  return { rule: number, layer, isOfSecret: secret !== undefined, isLearning };
}

function allowedNames({
  peers: { names, isOnlyPublic },
}: CompiledItem): Pick<Allow, 'names' | 'isOnlyPublic'> {
  return { names, isOnlyPublic: isOnlyPublic ?? names.includes(PUBLIC_NAMES) };
}

function restrictedPorts({ portRules = [] }: CompiledItem): PortSet[] {
  return portRules.flatMap(({ ports, requests }) => (requests === undefined ? [] : tcpPorts(ports)));
}

/** Holds a subject's allows by peer. Only allows that overlap a port with L7 rules, a secret or a denial are kept. */
class Allows {
  readonly #direction: Direction;
  readonly #byPeer = new Map<number, Allow[]>([[PEER_ANY, []]]);
  /** The allows for DNS names and secrets, whether or not these have addresses. */
  readonly #named: Allow[] = [];
  /** The filters that were already built, keyed by their allows, so that entries with the same allows share one object. */
  readonly #filters = new Map<string, RequestFilter | undefined>();
  /**
   * The subject's secrets. A filter has all of them or none, so that the addresses of their names need only one filter.
   * The proxy can hold a limited number of different filters.
   */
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
          const allow = {
            ...allowSource(rule),
            ports: tcpPorts(ports).filter(isRestricted),
            requests,
            ...allowedNames(item),
          };
          if (allow.ports.length > 0) this.#add(allow, subject.peersOf(direction, item, rule));
        }
      }
    }
    for (const rule of denyingRules(direction, subject)) this.#addDenial(rule, subject);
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
   * Returns the port prefixes for which a peer needs its own entries: those that one of its own allows covers, and to
   * which L7 rules apply. Each prefix of an allow for the peer, its class or any peer is a candidate, because the filter
   * can change there.
   */
  portsOf(peer: number): PortSet[] {
    const all = this.#allowsFor(DISTANCES.flatMap((distance) => lookupOrder(peer, distance)));
    const peerPorts = allowedPorts(this.#allowsFor([peer]));
    const restricted = allowedPorts(
      all.filter((allow) => (allow.requests ?? allow.denied) !== undefined || allow.isOfSecret),
    );
    return allowedPorts(all).filter((set) => covers(peerPorts, set) && covers(restricted, set));
  }

  /** Returns the entry for a peer and its ports, followed by its copy for frontends (frontends.ts). */
  entriesOf(peer: number, set: PortSet, isShared: boolean): RequestEntry[] {
    const key = { direction: this.#direction, peer, port: set.port, portBits: set.portBits };
    const own = this.#withFilters(key, [], isShared);
    if (peer === PEER_FRONTEND) return [{ ...own, group: COPY }];
    const outer = this.#allowsFor([PEER_FRONTEND]).filter(({ ports }) => ports.length > 0);
    if (outer.length === 0) return [own];
    const { far, near, ...copy } = this.#withFilters({ ...key, forGroup: COPY }, outer, isShared);
    // Without a filter of its own, a connection gets that of PEER_FRONTEND.
    return [own, { ...copy, ...(own.far && far && { far }), ...(own.near && near && { near }) }];
  }

  /** `outer` are the denials of other ports that apply too. */
  #withFilters(key: RequestKey, outer: Iterable<Allow>, isShared: boolean): RequestEntry {
    const [entry, set]: [RequestEntry, PortSet] = [{ ...key }, { ...key, protocol: TCP }];
    for (const distance of DISTANCES) {
      const covering = this.#allowsFor(lookupOrder(key.peer, distance)).filter(({ ports }) =>
        covers(ports, set),
      );
      const isNamed = isShared && covering.some(({ names }) => names.length > 0);
      const named = isNamed ? this.#named.filter(({ ports }) => covers(ports, set)) : [];
      const all = [...new Set([...covering, ...outer])].toSorted((a, b) => a.order - b.order);
      const filter = this.#combineAllows(all, named, set.port);
      if (filter !== undefined) entry[distance] = filter;
    }
    return entry;
  }

  /**
   * Adds a denial for all peers, because any may serve the denied name, as a reverse proxy with a network alias does. Where
   * the name's server is expected, it is added again with `anyHost`: at a container of exactly that name, at the name's
   * addresses, and at the hosts and frontends. The last three leave out denied requests on port 80, which many sites share.
   */
  #addDenial(rule: CompiledRule, subject: Subject): void {
    const { site, isWhole } = rule.rule.denies!;
    const allow = { ...allowSource(rule), ports: deniedPorts(rule), requests: undefined, names: [] };
    if (site.isHost) return this.#add({ ...allow, denied: site }, [RESERVED.host]);
    this.#add(
      { ...allow, denied: site },
      isForPublicServers(rule.rule) ? [PEER_WORLD] : [PEER_ANY, PEER_FRONTEND],
    );
    const atContainer: Omit<Allow, 'order'> = { ...allow, denied: { ...site, anyHost: true } };
    const atAddress = {
      ...atContainer,
      ports: allow.ports.filter(({ port, portBits }) => portBits < 16 || port !== 80 || !hasRequest(site)),
    };
    // A name that is denied as a whole does not resolve.
    if (!isWhole && !isForPublicServers(rule.rule))
      this.#add(atAddress, [RESERVED.host, RESERVED['remote-node'], PEER_FRONTEND]);
    for (const item of rule.items.egress) {
      const peers = isForFrontends(item) ? [PEER_FRONTEND] : [...subject.peersOf('egress', item, rule)];
      if (item.peers.names.length === 0) this.#add(atContainer, peers);
      else this.#add(atAddress, isWhole ? peers.filter((peer) => !isOutside(peer)) : peers);
    }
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

  #allowsFor(peers: readonly number[]): Allow[] {
    return [...new Set([...new Set(peers)].flatMap((peer) => this.#byPeer.get(peer) ?? []))];
  }

  /**
   * Returns the filter for a connection that the allows in `covering` apply to, with the subject's secrets and denials
   * added. `named` is `all` of `sharedLayer`.
   */
  #combineAllows(
    covering: readonly Allow[],
    named: readonly Allow[],
    port: number,
  ): RequestFilter | undefined {
    // A rule's denial with `anyHost` comes after its other one, and replaces it.
    const byRule = new Map(covering.flatMap(({ rule, denied }) => (denied ? [[rule, denied] as const] : [])));
    const denials = Array.from(byRule, ([rule, match]) => ({ rule, match }));
    const orders = [covering, named].map((list) => list.map(({ order }) => order).join());
    const key = [...orders, denials.length > 0 && port].join(' ');
    if (!this.#filters.has(key)) {
      const allows = covering.filter(({ denied }) => denied === undefined);
      const filter = directionFilter(this.#direction, allows, named);
      const ofSecret = [...allows, ...(filter === undefined ? [] : named)].find((allow) => allow.isOfSecret);
      const secretPort = ofSecret?.ports[0]?.port ?? SECRET_PORT;
      const label = { ...this.#secrets, ...(secretPort !== SECRET_PORT && { secretPort }) };
      const all = withDenials(ofSecret === undefined ? filter : withSecrets(filter, label), denials, port);
      const whole = withoutUnsafeNoSni(withAnyNameOfHost(all));
      const isLearning = whole?.kind === 'tls' && named.some((allow) => allow.isLearning);
      this.#filters.set(key, isLearning ? { ...whole, isLearning } : whole);
    }
    return this.#filters.get(key);
  }
}

/** Unites the allows within each layer, and intersects the layers. Returns undefined if no layer needs a proxy. */
function directionFilter(
  direction: Direction,
  allows: readonly Allow[],
  named: readonly Allow[],
): RequestFilter | undefined {
  const names = new Set(allows.flatMap(({ layer, isOfSecret }) => (isOfSecret ? [] : layer)));
  const layers = [...names].toSorted().map((name): SharedLayer => {
    const isInLayer = ({ layer, isOfSecret }: Allow): boolean => layer === name && !isOfSecret;
    return sharedLayer(allows.filter(isInLayer), named.filter(isInLayer));
  });
  const unions = layers.map(({ grants }) => uniteGrants(grants));
  // The layer of the ordinary rules has the empty name and sorts first. All later ones only restrict.
  const limits = unions.slice(names.has('') ? 1 : 0).filter((union) => union !== undefined).length;
  const all = intersectFilters(unions.filter((union) => union !== undefined));
  const filter = all && limits > 0 && direction === 'egress' ? { ...all, limits } : all;
  const passthroughTo = layers.flatMap((layer) => (layer.passthroughTo ? [[...layer.passthroughTo]] : []));
  return filter?.kind === 'tls' && passthroughTo.length > 0 ? { ...filter, passthroughTo } : filter;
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

/** Removes duplicates. The key packs a port and its prefix length, which has 17 possible values. */
function distinct(sets: readonly PortSet[]): PortSet[] {
  return [...new Map(sets.map((set) => [set.port * 17 + set.portBits, set])).values()];
}

export interface SharedLayer {
  grants: readonly Grant[];
  /**
   * The selectors of the names whose addresses may be reached without interception. Absent if `grants` need no such
   * check.
   */
  passthroughTo?: readonly string[];
}

/**
 * Returns the grants of one layer such that all addresses of a subject's DNS names get the same filter, if possible.
 * `own` are the layer's grants for one address, and `all` are all its grants for DNS names on these ports, in order.
 *
 * Several names often share an address. With a filter for each address, a DNS answer for `b.io` could give an address of
 * `a.io` a new filter. That takes one of the proxy's slots, and new connections to `a.io` wait until it is loaded.
 *
 * The shared filter allows no more than separate ones. The proxy intercepts a name only at that name's own addresses.
 * And `passthroughTo` keeps the names that are not intercepted away from the addresses of intercepted ones, whose servers
 * could treat such a connection as one for the intercepted name. Private addresses share a filter without the grants of
 * `*`, which would otherwise lift the HTTP rules of their names.
 */
export function sharedLayer(own: readonly Grant[], all: readonly Grant[]): SharedLayer {
  const isPublic = own.some(({ isOnlyPublic }) => isOnlyPublic);
  const named = isPublic ? all : all.filter(({ isOnlyPublic }) => isOnlyPublic !== true);
  const passesProxy = own.some(isIntercepted) || own.every(({ requests }) => requests !== undefined);
  const others = named.filter((grant) => !isIntercepted(grant));
  const canShare =
    passesProxy &&
    named.some(isIntercepted) &&
    own.every((grant) => named.includes(grant)) &&
    others.every(isPlain);
  if (!canShare) return { grants: own };
  // A layer has only one `passthroughTo` list, which cannot distinguish several grants. So share only the intercepted ones.
  if (others.length > 1)
    return { grants: named.filter((grant) => isIntercepted(grant) || own.includes(grant)) };
  return { grants: named, passthroughTo: others[0]?.names ?? [] };
}

function isIntercepted({ requests }: Grant): boolean {
  return requests?.intercepted !== undefined;
}

/** Whether a grant lets TLS for its own names pass without interception, and TLS for no other names. */
function isPlain({ requests, names }: Grant): boolean {
  if (requests === undefined) return true;
  const { serverNames = [], rules } = requests;
  const hasOtherRules = isHttp(requests) || (rules?.kafka ?? []).length > 0;
  return !hasOtherRules && serverNames.every((name) => names.includes(name));
}
