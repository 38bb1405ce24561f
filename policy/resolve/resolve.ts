/**
 * Computes what the datapath needs to enforce policy for one container: its entries in the BPF policy map. The "default
 * isolation" is what is allowed without rules (isolation.ts).
 *
 * Rules name peers by labels, DNS names and address ranges, but the datapath knows only numbers: it looks up the peer's
 * identity, the peer's class (same network, or world) and "any peer", each with protocol and port. `SubjectPolicy` finds
 * the subject's rules, and the identities and classes that each of their items matches. `resolveDirection` then builds
 * one direction in three steps. It starts with the default isolation, unless default deny is on. It adds an entry for
 * each peer and port prefix of the ordinary rules. Finally it intersects the result with each layer: the rules of a
 * source that can only restrict, such as a network's `weir.egress`.
 *
 * For example, rule 1 lets `role=web` connect to the subject on TCP ports 8080 to 8082, and that label selects the
 * identity 256. The rule turns on default deny for ingress, so the result has only two ingress entries, both allows for
 * peer 256: one for port 8080 with a prefix of 15 bits (8080 and 8081), and one for port 8082 with 16 bits. Without
 * egress rules, the egress entries are those of the default isolation.
 */
import { isMeshIdentity, RESERVED } from '../../base/identity/index.ts';
import { isProtectRule } from '../protected-rules.ts';
import { withAuthentication } from './authentication.ts';
import { withBridgeEntries } from './bridges.ts';
import type { CompiledItem, CompiledPolicy, CompiledRule, PeerSpec } from './compiled-policy.ts';
import {
  type Direction,
  DNS_PORT,
  DNS_PROTOCOLS,
  entryCovers,
  EntryTable,
  PEER_ANY,
  PEER_DNS,
  PEER_NETWORK,
  PEER_WORLD,
  type PolicyEntry,
  type PortSet,
} from './entry.ts';
import { PUBLIC_NAMES } from './dns-name.ts';
import { effectiveRules } from './effective-rules.ts';
import { EndpointIndex } from './endpoint-index.ts';
import { METADATA_DNS } from './metadata-addresses.ts';
import { intersect } from './intersect.ts';
import {
  type Peer,
  type PolicyContext,
  defaultEntries,
  peerGroups,
  isOnAny,
  peerMeshNetworks,
  openGroups,
  shareOpenNetwork,
} from './isolation.ts';
import { LabelIndex } from './label-index.ts';
import type { RequestEntry } from './request-entry.ts';
import { resolveRequests } from './resolve-requests.ts';
import { RuleIndex } from './rule-index.ts';
import type { Selector } from './selector.ts';

export interface Resolution {
  /** The entries of the policy map, in no order. The combination of direction, peer, protocol and port prefix is unique. */
  entries: PolicyEntry[];
  /** Entries of the request map; empty without rules on requests. */
  requests: RequestEntry[];
  /** Whether ingress is denied by default. If not, the default isolation applies in addition to the rules. */
  ingressEnforced: boolean;
  egressEnforced: boolean;
  /** Whether egress is denied by default, or by a rule other than weir's own default ones. */
  egressRestricted: boolean;
}

type Entries = Pick<Resolution, 'entries' | 'requests'>;

/**
 * Returns the policy map entries of an endpoint for the given peers. Entries for peer classes and reserved identities
 * are always included. To add a peer later, call it with that peer only and add the resulting entries.
 */
export function resolve(
  policy: CompiledPolicy,
  subject: Peer,
  peers: readonly Peer[] | PeerIndex,
  context: PolicyContext,
): Resolution {
  return resolver(policy, peers, context)(subject);
}

/**
 * Returns a function that does `resolve` for many endpoints. Endpoints with the same rules and networks share the work
 * and the resulting entries. The datapath sets `sharesFilters`: see `sharedLayer` in resolve-requests.ts.
 */
export function resolver(
  policy: CompiledPolicy,
  peers: readonly Peer[] | PeerIndex,
  context: PolicyContext,
  { sharesFilters = false } = {},
): (subject: Peer) => Resolution {
  const known = new Map<string, Entries>();
  const entriesOf = (direction: Direction, subject: SubjectPolicy): Entries => {
    const key = subject.keyOf(direction);
    const found = known.get(key) ?? directionEntries(direction, subject, sharesFilters);
    known.set(key, found);
    return found;
  };
  return (subject) => {
    const own = new SubjectPolicy(policy, subject, peers, context);
    const [ingress, egress] = [entriesOf('ingress', own), entriesOf('egress', own)];
    const names = own.hasNames || own.hasSecrets ? [DNS_ENTRY] : [];
    return {
      entries: [...ingress.entries, ...egress.entries, ...names],
      requests: [...ingress.requests, ...egress.requests],
      ingressEnforced: own.isEnforced('ingress'),
      egressEnforced: own.isEnforced('egress'),
      egressRestricted: own.isEnforced('egress') || own.rules.some(deniesEgress),
    };
  };
}

function directionEntries(direction: Direction, subject: SubjectPolicy, sharesFilters: boolean): Entries {
  const entries = withAuthentication(resolveDirection(direction, subject), direction, subject);
  const requests = resolveRequests(direction, subject, sharesFilters);
  if (!subject.isOnBridge) return { entries, requests };
  const isRestricted = subject.isEnforced(direction) || requests.length > 0;
  return { entries: withBridgeEntries(entries, direction, subject.rules, isRestricted), requests };
}

function isOfSecret({ rule }: CompiledRule): boolean {
  return rule.secret !== undefined;
}

/** Returns the ports on which an item matches DNS queries. A port with rules on HTTP, Kafka or TLS carries none. */
function queryPorts({ ports, portRules }: CompiledItem): PortSet[] {
  return portRules?.flatMap((each) => (each.requests === undefined ? each.ports : [])) ?? ports;
}

function deniesEgress({ rule }: CompiledRule): boolean {
  return rule.isDefault !== true && (rule.egressDeny ?? []).length > 0;
}

/** The marker in the policy map that makes the datapath redirect the endpoint's DNS queries to the agent. */
const DNS_ENTRY: PolicyEntry = {
  direction: 'egress',
  peer: PEER_DNS,
  protocol: 0,
  port: 0,
  portBits: 0,
  verdict: 'allow',
  rule: 0,
};

/**
 * Indexes the peers in a form that all subjects can share. One index is cached for each array of peers; a caller with
 * many peers keeps its own index.
 */
export class PeerIndex {
  readonly endpoints: EndpointIndex;
  /** The identity of each address range, by its CIDR. */
  readonly cidrIds: ReadonlyMap<string, number>;
  /** Returns the peers that stand for the addresses in a subject's DNS answers. */
  readonly namedOf: (subject: number, direction: Direction) => readonly Peer[];
  readonly #matching = new Map<Selector, readonly Peer[]>();

  constructor(
    endpoints: EndpointIndex,
    cidrIds: ReadonlyMap<string, number>,
    namedOf: PeerIndex['namedOf'] = () => [],
  ) {
    this.endpoints = endpoints;
    this.cidrIds = cidrIds;
    this.namedOf = namedOf;
  }

  /** Returns the endpoints that match a selector. The result is cached, so the endpoints must not change between calls. */
  matching(selector: Selector): readonly Peer[] {
    let found = this.#matching.get(selector);
    if (found === undefined) this.#matching.set(selector, (found = this.endpoints.matching(selector)));
    return found;
  }
}

const peerIndexes = new WeakMap<readonly Peer[], PeerIndex>();

function toPeerIndex(peers: readonly Peer[] | PeerIndex): PeerIndex {
  if (peers instanceof PeerIndex) return peers;
  const cached = peerIndexes.get(peers);
  if (cached !== undefined) return cached;
  const ranges = peers.flatMap(({ id, cidr, range = id }) =>
    cidr === undefined ? [] : [[cidr, range] as const],
  );
  const named = peers.filter((peer) => peer.named !== undefined);
  const index = new PeerIndex(new EndpointIndex(peers), new Map(ranges), () => named);
  peerIndexes.set(peers, index);
  return index;
}

/** The rules that select an endpoint, and the peers that their items match. */
export class SubjectPolicy {
  readonly rules: CompiledRule[];
  readonly #policy: CompiledPolicy;
  readonly #subject: Peer;
  readonly #context: PolicyContext;
  readonly #peers: PeerIndex;
  readonly #networks: readonly string[];
  readonly #meshNetworks: readonly string[];
  readonly #groups: readonly number[];
  readonly #isOnClosedNetwork: boolean;
  readonly #requirements = new Map<string, readonly Selector[]>();
  /** Whether the subject is on a network of several hosts. */
  readonly isOnSpanned: boolean;
  /** Whether the subject is on one of Docker's own bridges. */
  readonly isOnBridge: boolean;

  /** Takes the parameters of `resolve`. `peers` must not be modified afterwards. */
  constructor(
    policy: CompiledPolicy,
    subject: Peer,
    peers: readonly Peer[] | PeerIndex,
    context: PolicyContext,
  ) {
    this.#policy = policy;
    this.#subject = subject;
    this.#context = context;
    this.#peers = toPeerIndex(peers);
    this.#groups = peerGroups(subject, context);
    this.#isOnClosedNetwork = openGroups(subject, context).length < this.#groups.length;
    this.rules = effectiveRules(RuleIndex.of(policy.rules).selecting(subject), context.mode);
    this.#networks = [...LabelIndex.of(subject.labels).networks];
    this.#meshNetworks = peerMeshNetworks(subject, context);
    this.isOnSpanned = this.#networks.some((network) => context.isSpanned?.(network));
    this.isOnBridge = this.#networks.some((network) => context.isBridge?.(network));
  }

  /** Returns a cache key with everything about the endpoint that its entries for a direction depend on. */
  keyOf(direction: Direction): string {
    const rules = this.rules.filter(
      (rule) =>
        rule.enforces[direction] ||
        [rule.items, rule.requires, rule.authenticated].some((lists) => lists[direction].length > 0) ||
        isOfSecret(rule) ||
        (rule.rule.inspect ?? rule.rule.denies),
    );
    // The numbers form one word, because a network's name can be a number too.
    const numbers = rules.map(({ number }) => number).join();
    const named = this.#peers
      .namedOf(this.#subject.id, direction)
      .map(({ id }) => id)
      .join();
    return [direction, this.#subject.id === RESERVED.init, numbers, named, ...this.#networks].join(' ');
  }

  /**
   * Whether `rules` deny the direction by default. Always true for endpoints without known labels (init). Default: all
   * rules that select the endpoint.
   */
  isEnforced(direction: Direction, rules: readonly CompiledRule[] = this.rules): boolean {
    if (this.#subject.id === RESERVED.init || this.#context.mode === 'always') return true;
    return rules.some((rule) => rule.enforces[direction]);
  }

  /** Returns the layers of a direction: the rules of each restricting source that turns on default deny. */
  layersOf(direction: Direction): CompiledRule[][] {
    const enforced = this.rules.filter((rule) => rule.enforces[direction]);
    const names = new Set(enforced.flatMap(({ rule }) => rule.layer ?? []));
    return [...names].map((name) => this.rules.filter(({ rule }) => rule.layer === name));
  }

  /**
   * Whether the agent must handle the subject's DNS queries, because a rule contains DNS names or the container's DNS
   * servers. That is also so for a sandbox or a protected container that may reach no DNS server: the agent refuses its
   * queries at once and reports their names. They would otherwise time out.
   */
  get hasNames(): boolean {
    const items = this.rules.flatMap((rule) => rule.items.egress);
    if (items.some(({ dns, peers }) => dns !== undefined || peers.names.length > 0)) return true;
    const reachesDns = ({ verdict, ports, peers }: CompiledItem): boolean =>
      verdict === 'allow' &&
      peers.ids.length + peers.ranges.length + peers.selectors.length > 0 &&
      ports.some((set) =>
        DNS_PROTOCOLS.some((protocol) => entryCovers(set, { protocol, port: DNS_PORT, portBits: 16 })),
      );
    const refuses = ({ rule, enforces }: CompiledRule): boolean =>
      rule.onlyLabels ?? (enforces.egress && isProtectRule(rule));
    return this.rules.some(refuses) && !items.some(reachesDns);
  }

  /** Whether the endpoint has secrets, so that the agent has to see the answers to its queries. */
  get hasSecrets(): boolean {
    return this.rules.some(isOfSecret);
  }

  /** Whether a rule lists DNS names. The container may then use only its own DNS servers. */
  get listsNames(): boolean {
    const items = this.rules.flatMap((rule) => rule.items.egress);
    return items.some(({ dns, isPlain, peers }) => (dns !== undefined && !isPlain) || peers.names.length > 0);
  }

  /** Implements `resolvableNames`. `ids` are the DNS server's identity and classes. Built-in default rules are ignored. */
  namesAt(ids: readonly number[], protocol: number, serverPort = DNS_PORT): string[][] {
    const covers = (set: PortSet): boolean =>
      [DNS_PORT, serverPort].some((port) => entryCovers(set, { protocol, port, portBits: 16 }));
    const matching = (rule: CompiledRule): CompiledItem[] =>
      rule.items.egress.filter((item) => {
        if (rule.rule.isDefault === true || !queryPorts(item).some(covers)) return false;
        const peers = this.peersOf('egress', item, rule);
        return ids.some((id) => peers.has(id));
      });
    if (this.rules.flatMap(matching).some(({ verdict }) => verdict === 'deny')) return [[]];
    const base = this.rules.filter(({ rule }) => rule.layer === undefined);
    const enforced = this.isEnforced('egress', base) ? [base] : [];
    return [...enforced, ...this.layersOf('egress')].map((rules) =>
      rules.flatMap(matching).flatMap(({ dns }) => dns ?? ['*']),
    );
  }

  /**
   * Returns entries that exempt DNS from the built-in denial of a metadata address, if all other rules allow DNS there.
   * On some clouds, the metadata service is also the DNS server.
   */
  metadataEntries(cidr: string): PolicyEntry[] {
    const peer = this.#peers.cidrIds.get(cidr);
    const isDenied = this.rules.some(
      ({ rule }) => rule.isDefault && rule.egressDeny?.[0]?.toCIDR?.includes(cidr),
    );
    if (peer === undefined || !isDenied || this.hasNames) return [];
    return DNS_PROTOCOLS.filter((protocol) =>
      this.namesAt([peer, PEER_WORLD, PEER_ANY], protocol).every((names) => names.length > 0),
    ).map((protocol) => ({ ...DNS_ENTRY, peer, protocol, port: DNS_PORT, portBits: 16 }));
  }

  /** Whether endpoints with an identity reach the subject over an open network of both. */
  isOnNetwork(id: number): boolean {
    const peer = this.#peers.endpoints.get(id);
    return peer !== undefined && shareOpenNetwork(peer, this.#subject, this.#context);
  }

  /** Returns the identities of other clusters that are on an open mesh network of the subject. */
  meshNeighbours(): number[] {
    const open = this.#meshNetworks.filter((network) => this.#context.isClosed?.(network) !== true);
    if (open.length === 0) return [];
    return [...this.#peers.endpoints.ofMesh].filter((peer) => isOnAny(peer, open)).map(({ id }) => id);
  }

  /** Returns the identities and peer classes that an item of a rule matches. */
  peersOf(direction: Direction, { peers, verdict }: CompiledItem, { rule }: CompiledRule): Set<number> {
    const requires = verdict === 'allow' ? this.#directionRequirements(direction, rule.layer) : [];
    if (requires.length > 0) return this.#requiredPeers(peers, requires);
    const ids = new Set(peers.ids);
    if (peers.allOnNetwork) ids.add(PEER_NETWORK);
    this.#addSelected(ids, peers);
    if (verdict === 'deny') for (const peer of this.#allOfMesh(peers)) ids.add(peer.id);
    // PEER_NETWORK does not include peers on closed networks, so each of them gets an entry.
    if (peers.allOnNetwork && this.#isOnClosedNetwork)
      for (const peer of this.#peers.endpoints) if (this.#sharesNetwork(peer)) ids.add(peer.id);
    if (peers.names.length > 0)
      for (const id of this.namedPeersOf(peers.names, peers.isOnlyPublic)) ids.add(id);
    this.#addRanges(ids, peers, this.#peers.namedOf(this.#subject.id, direction));
    return ids;
  }

  /**
   * Returns the `fromRequires` or `toRequires` selectors of all rules in a layer. Peers of its allows must match them
   * all.
   */
  #directionRequirements(direction: Direction, layer: string | undefined): readonly Selector[] {
    const key = `${direction} ${layer ?? ''}`;
    let found = this.#requirements.get(key);
    if (found === undefined) {
      const rules = this.rules.filter(({ rule }) => rule.layer === layer);
      this.#requirements.set(key, (found = rules.flatMap(({ requires }) => requires[direction])));
    }
    return found;
  }

  /**
   * Returns the endpoints that match the item and all requirements. The host and the world never match a requirement.
   */
  #requiredPeers(spec: PeerSpec, requires: readonly Selector[]): Set<number> {
    const isMatch = (peer: Peer): boolean =>
      spec.ids.includes(PEER_ANY) ||
      spec.ids.includes(peer.id) ||
      (spec.allOnNetwork && this.#sharesNetwork(peer)) ||
      this.#selects(spec, peer);
    const [first, ...others] = requires;
    const matching = first === undefined ? [] : this.#peers.matching(first);
    const isRequired = (peer: Peer): boolean => others.every((each) => each.matches(peer));
    return new Set(matching.filter((peer) => isRequired(peer) && isMatch(peer)).map((peer) => peer.id));
  }

  /** Returns the identities of the addresses to which names of these selectors have resolved. */
  namedPeersOf(names: readonly string[], isOnlyPublic = false): number[] {
    const ids: number[] = [];
    for (const { id, named } of this.#peers.namedOf(this.#subject.id, 'egress')) {
      if (isOnlyPublic && named?.selectors.includes(PUBLIC_NAMES) !== true) continue;
      if (named?.selectors.some((selector) => names.includes(selector))) ids.push(id);
    }
    return ids;
  }

  /** Adds the identities of the CIDRs inside the ranges of an item, without those inside `except`. */
  #addRanges(ids: Set<number>, spec: PeerSpec, namedPeers: readonly Peer[]): void {
    const nested = (cidr: string): readonly string[] => this.#policy.nested.get(cidr) ?? [];
    for (const { cidr, except } of spec.ranges) {
      const excluded = new Set(except.flatMap(nested));
      for (const text of nested(cidr)) {
        const id = excluded.has(text) ? undefined : this.#peers.cidrIds.get(text);
        if (id !== undefined) ids.add(id);
      }
      for (const { id, named } of namedPeers) {
        const within = named?.within;
        if (within !== undefined && nested(cidr).includes(within) && !excluded.has(within)) ids.add(id);
      }
    }
  }

  /** Adds the endpoints that `#selects` accepts. */
  #addSelected(ids: Set<number>, spec: PeerSpec): void {
    if (spec.allEndpoints)
      for (const peer of this.#peers.endpoints) if (peer.id !== RESERVED.init) ids.add(peer.id);
    for (const selector of spec.selectors)
      for (const peer of this.#peers.matching(selector)) if (this.#reaches(selector, peer)) ids.add(peer.id);
  }

  /** Returns the containers of other clusters that `{}` or the entity `cluster` denies. */
  #allOfMesh({ allEndpoints, allOnNetwork }: PeerSpec): Peer[] {
    if (this.#meshNetworks.length === 0 || !(allEndpoints || allOnNetwork)) return [];
    return [...this.#peers.endpoints.ofMesh].filter(
      (peer) => allEndpoints || isOnAny(peer, this.#meshNetworks),
    );
  }

  #selects(spec: PeerSpec, peer: Peer): boolean {
    if (spec.allEndpoints && peer.id !== RESERVED.init && !isMeshIdentity(peer.id)) return true;
    return spec.selectors.some((selector) => selector.matches(peer) && this.#reaches(selector, peer));
  }

  /** Whether a selector applies to a peer's networks. It is limited to the subject's networks, unless it names a network. */
  #reaches(selector: Selector, peer: Peer): boolean {
    if (isMeshIdentity(peer.id))
      return (
        this.#subject.id !== RESERVED.host && (selector.namesNetwork || isOnAny(peer, this.#meshNetworks))
      );
    return selector.namesNetwork || peer.id === RESERVED.init || this.#sharesNetwork(peer);
  }

  /** Whether a peer shares a network group with the subject, also a closed one. False for containers of other clusters. */
  #sharesNetwork(peer: Peer): boolean {
    if (isMeshIdentity(peer.id)) return false;
    if (this.#subject.id === RESERVED.host) return true;
    for (const network of LabelIndex.of(peer.labels).networks) {
      const group = this.#context.groupOf(network);
      if (group !== 0 && this.#groups.includes(group)) return true;
    }
    return false;
  }
}

// Builds the entries of one direction: the default isolation and the ordinary rules, intersected with each layer.
function resolveDirection(direction: Direction, policy: SubjectPolicy): PolicyEntry[] {
  const rules = policy.rules.filter(({ rule }) => rule.layer === undefined);
  const entries = new EntryTable(
    policy.isEnforced(direction, rules)
      ? []
      : defaultEntries(direction, policy.isOnSpanned, policy.meshNeighbours()),
  );
  addRules(entries, { direction, policy, rules });
  const resolved = policy.layersOf(direction).reduce((allowed, layer) => {
    const restricting = new EntryTable();
    addRules(restricting, { direction, policy, rules: layer });
    return intersect(allowed, restricting.list(), (id) => policy.isOnNetwork(id));
  }, entries.list());
  if (direction === 'ingress') return resolved;
  return [...resolved, ...METADATA_DNS.flatMap((cidr) => policy.metadataEntries(cidr))];
}

function addRules(
  entries: EntryTable,
  { direction, policy, rules }: { direction: Direction; policy: SubjectPolicy; rules: CompiledRule[] },
): void {
  for (const rule of rules) {
    for (const item of rule.items[direction]) {
      if (item.dns !== undefined) continue; // the agent forwards the queries that the item allows
      for (const peer of policy.peersOf(direction, item, rule)) {
        for (const ports of item.ports) entries.add(buildEntry({ direction, peer, item, rule }, ports));
      }
    }
  }
}

interface EntryOrigin {
  direction: Direction;
  peer: number;
  item: CompiledItem;
  rule: CompiledRule;
}

function buildEntry({ direction, peer, item, rule }: EntryOrigin, ports: PortSet): PolicyEntry {
  return { direction, peer, ...ports, verdict: item.verdict, rule: rule.number };
}
