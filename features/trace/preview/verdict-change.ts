/**
 * Compares two policies for `weir policy import --dry-run`. It finds the ports on which the verdict on new connections
 * differs, and those on which the "rules on requests" differ: the L7 rules that the proxy enforces inside an allowed
 * connection, such as `GET /public/.*`. It also answers both questions for a single connection that is open now.
 *
 * Trying every port for every pair of peers would take too long. So both policies are resolved to map entries, and a pair
 * is skipped unless one of its entries differs. For the other pairs, the ports are split into ranges at the bounds of the
 * entries. All ports of a range have the same verdict, so it is enough to decide on the first one.
 *
 * For example, a rule lets `web` reach TCP port 80 of `api`, and the import changes that to 80-81. The TCP ranges are
 * 0-79, 80, 81 and 82-65535. Only the verdict on 81 differs, so the result is one change: `web` to `api`, 81/TCP,
 * allowed.
 */
import { type Family, ipFamily, parseCidr, prefixAround, TCP } from '../../../base/core/index.ts';
import { CidrIdentities, type CidrIdentity, RESERVED } from '../../../base/identity/index.ts';
import {
  compile,
  decide,
  decideFilter,
  exampleName,
  filterContent,
  isOtherMachine,
  NameSelectors,
  type Peer,
  peerMeshNetworks,
  type PolicyContext,
  type RequestFilter,
  type Rule,
  withCidrs,
  selectorsAt,
} from '../../../policy/index.ts';
import { EntryIndex, type Flow, isAllowed, type MayDiffer, type SideEntries } from './entry-index.ts';
import { isAdjacent, type Port, type PortRange, splitPorts } from './port-ranges.ts';

/** A port range for which two policies have different verdicts on new connections between two peers. */
export interface VerdictChange {
  source: Peer;
  destination: Peer;
  /** IANA number; 0 means all protocols except those in `except`. */
  protocol: number;
  except: number[];
  /** First and last port, or ICMP type. */
  first: number;
  last: number;
  after: 'allowed' | 'denied';
  /** Labels of the rules that match the connections, in the old policy and in the new one. */
  ruleLabels: string[];
}

/** TCP ports on which the rules on requests between two peers differ. */
export interface RequestChange extends PortRange, RequestDifference {
  source: Peer;
  destination: Peer;
}

/**
 * The number that stands for all protocols without entries of their own. It is reserved by IANA, and serves as a sample of
 * them.
 */
const OTHER_PROTOCOL = 255;

/**
 * Compares the verdicts of two policies for endpoints, reserved identities, and the CIDRs and DNS names in either policy.
 * Does not change the policy in force.
 */
export class PolicyComparison {
  readonly #cidrs: CidrLookup;
  readonly #named: NamedPeers;
  /** All peers but those of other clusters: this cluster's identities, reserved identities, CIDRs and DNS names. */
  readonly #peers: readonly Peer[];
  /** The identities of containers in other clusters. */
  readonly #ofMesh: readonly Peer[];
  /** The identities of this cluster that are on a mesh network. Only these are paired with `#ofMesh`. */
  readonly #inMesh: readonly Peer[];
  readonly #published: ReadonlyMap<number, readonly Port[]>;
  readonly #before: EntryIndex;
  readonly #after: EntryIndex;

  constructor(policies: { before: readonly Rule[]; after: readonly Rule[] }, host: ComparedHost) {
    const [cluster, site] = [host.context.cluster?.(), host.context.site?.()];
    const [before, after] = [compile(policies.before, cluster, site), compile(policies.after, cluster, site)];
    const identities = new CidrIdentities();
    const cidrs = identities.replace([...new Set([...before.cidrs, ...after.cidrs])]);
    this.#cidrs = new CidrLookup(cidrs);
    this.#named = new NamedPeers({
      selectors: new NameSelectors([...before.names, ...after.names]),
      resolved: host.resolved ?? [],
      identities,
      rangeOf: (address) => this.#cidrs.longestMatch(address)?.cidr,
      everywhere: cidrs.find(({ cidr }) => cidr === '0.0.0.0/0')?.cidr,
    });
    this.#peers = [...host.peers, ...cidrs, ...this.#named.list()];
    this.#ofMesh = host.ofMesh ?? [];
    this.#inMesh = host.peers.filter((peer) => peerMeshNetworks(peer, host.context).length > 0);
    const all = [...this.#peers, ...this.#ofMesh];
    this.#published = host.published ?? new Map();
    // Each policy also gets the CIDRs of the other one, so that both have entries for the same peers.
    this.#before = new EntryIndex(withCidrs(before, after.cidrs), all, host.context);
    this.#after = new EntryIndex(withCidrs(after, before.cidrs), all, host.context);
  }

  /**
   * Yields the changes, one source at a time, so that the caller can pause in between. A change for a CIDR does not
   * apply to the longer prefixes inside it, which have changes of their own.
   */
  changes(): Generator<VerdictChange[], void> {
    return this.#comparePairs(this.#before.difference(this.#after), comparePorts);
  }

  /** Yields the changes of rules on requests, as `changes` does. */
  requestChanges(): Generator<RequestChange[], void> {
    return this.#comparePairs(this.#before.requestDifference(this.#after), compareRequestPorts);
  }

  *#comparePairs<Change>(
    mayDiffer: MayDiffer,
    compareSides: (before: SideEntries[], after: SideEntries[], published: readonly Port[]) => Change[],
  ): Generator<(Change & Record<'source' | 'destination', Peer>)[], void> {
    const compare = (
      source: Peer,
      destination: Peer,
    ): (Change & Record<'source' | 'destination', Peer>)[] => {
      if (!mayDiffer(source, destination) || this.#isPartOfWorld(source, destination)) return [];
      // A connection has two "sides", which must both allow it: the source's egress and the destination's ingress entries.
      const [before, after] = [
        this.#before.sidesOf(source, destination),
        this.#after.sidesOf(source, destination),
      ];
      const published = isOtherMachine(source.id) ? (this.#published.get(destination.id) ?? []) : [];
      return compareSides(before, after, published).map((change) => ({ source, destination, ...change }));
    };
    for (const source of this.#peers.filter(({ named }) => named === undefined))
      yield this.#peers.flatMap((destination) => compare(source, destination));
    for (const own of this.#inMesh)
      yield this.#ofMesh.flatMap((other) => [...compare(own, other), ...compare(other, own)]);
  }

  /** Returns how the rules on requests change for a connection that the new policy allows. */
  requestChangeOf({
    source,
    destination,
    container,
    ...flow
  }: LiveConnection): RequestDifference | undefined {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination, container)];
    return compareRequests(this.#before.sidesOf(from, to), this.#after.sidesOf(from, to), flow);
  }

  /** Returns whether each policy allows a connection. */
  compareConnection({ source, destination, container, ...flow }: LiveConnection): {
    before: boolean;
    after: boolean;
  } {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination, container)];
    const isAllowedBy = (index: EntryIndex): boolean => isAllowed(index.sidesOf(from, to), flow);
    return { before: isAllowedBy(this.#before), after: isAllowedBy(this.#after) };
  }

  /** Returns the labels of the rules that match a connection, in the old policy and in the new one. */
  ruleLabelsOf({ source, destination, container, ...flow }: LiveConnection): string[] {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination, container)];
    return decidingLabels([...this.#before.sidesOf(from, to), ...this.#after.sidesOf(from, to)], flow);
  }

  /**
   * Returns the peer for an end of a connection. An external address becomes the peer of the DNS names that
   * `container` has resolved to it, else that of the longest CIDR around it, else the world. Another host of the cluster keeps its identity. If a CIDR of the rules
   * contains its address, the result also has the longest such CIDR in `cidr`, and that CIDR's identity in `range`.
   * So the rules for that CIDR apply to the host too.
   */
  #toPeer(end: Peer | string, container?: string): Peer {
    if (typeof end === 'string')
      return this.#named.at(end, container) ?? this.#cidrs.longestMatch(end) ?? WORLD;
    const range = end.cidr === undefined ? undefined : this.#cidrs.longestMatch(end.cidr);
    return range === undefined ? end : { ...end, cidr: range.cidr, range: range.id };
  }

  /** Whether the destination is a DNS name for which the source has no rules. Its addresses are part of the world then. */
  #isPartOfWorld(source: Peer, destination: Peer): boolean {
    if (destination.named === undefined) return false;
    return !this.#before.names(source, destination) && !this.#after.names(source, destination);
  }
}

/** The endpoints, networks and published ports for which policies are compared. */
export interface ComparedHost {
  /** Identities of endpoints, and reserved identities. */
  peers: readonly Peer[];
  /** Identities of other clusters. */
  ofMesh?: readonly Peer[];
  context: PolicyContext;
  /** Published container ports by identity. */
  published?: ReadonlyMap<number, readonly Port[]>;
  resolved?: readonly ResolvedAddress[];
}

/** An external address, and the DNS names that one container has resolved to it. */
export interface ResolvedAddress {
  container: string;
  address: string;
  names: string[];
}

/**
 * An existing connection. Source and destination are identities, or addresses if they are external. Another host has both: its
 * address is in `cidr`.
 */
export interface LiveConnection {
  source: Peer | string;
  destination: Peer | string;
  /** The ID of the source's container. Only its DNS answers give the destination a name. */
  container?: string | undefined;
  /** IANA number. */
  protocol: number;
  /** Destination port, or ICMP type. */
  port: number;
  /** Whether the connection uses a published port of the host. */
  published?: boolean;
  /** Whether Docker hides the client of a container on one of its bridges. */
  hidden?: boolean;
  /**
   * Whether the connection satisfies a rule that requires authentication: both ends are on this host, or the path is
   * encrypted. If it is absent, every peer counts as authenticated, except external addresses and other hosts.
   */
  isAuthenticated?: boolean;
}

export const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

/** Finds the longest CIDR for an address with one map lookup per prefix length. */
class CidrLookup {
  readonly #byPrefix: ReadonlyMap<string, CidrIdentity>;
  /** All prefix lengths in use, longest first. */
  readonly #lengths: readonly { family: Family; length: number }[];

  constructor(cidrs: readonly CidrIdentity[]) {
    const prefixes = cidrs.map((identity) => ({ identity, ...parseCidr(identity.cidr) }));
    this.#byPrefix = new Map(prefixes.map(({ text, identity }) => [text, identity]));
    const lengths = new Map(
      prefixes.map(({ family, length }) => [`${family}/${length}`, { family, length }]),
    );
    this.#lengths = [...lengths.values()].toSorted((a, b) => b.length - a.length);
  }

  longestMatch(address: string): CidrIdentity | undefined {
    const addressFamily = ipFamily(address);
    for (const { family, length } of this.#lengths) {
      if (family !== addressFamily) continue;
      const identity = this.#byPrefix.get(prefixAround(address, length).text);
      if (identity !== undefined) return identity;
    }
    return undefined;
  }
}

function decidingLabels(sides: SideEntries[], flow: Flow): string[] {
  const labels = sides.flatMap(({ direction, peer, sameNetwork, bridged, entries, rules }) => {
    const { rule } = decide(entries, { direction, peer, sameNetwork, bridged, ...flow });
    return rules[rule - 1]?.rule.labels ?? [];
  });
  return [...new Set(labels)];
}

type PortChange = Omit<VerdictChange, 'source' | 'destination'>;

function comparePorts(before: SideEntries[], after: SideEntries[], published: readonly Port[]): PortChange[] {
  const changes: PortChange[] = [];
  // `portBits` is the prefix length of a port range, so 16 means a single port. Each published port becomes its own range.
  const publishedSets = published.map((port) => ({ ...port, portBits: 16 }));
  const entries = [...before, ...after].flatMap((side) => side.entries);
  for (const range of splitPorts([...entries, ...publishedSets])) {
    const [protocol, port] = [range.protocol === 0 ? OTHER_PROTOCOL : range.protocol, range.first];
    const isPublished = published.some((each) => each.protocol === protocol && each.port === port);
    const flow = { protocol, port, published: isPublished };
    const isAllowedAfter = isAllowed(after, flow);
    if (isAllowed(before, flow) === isAllowedAfter) continue;
    const verdict = isAllowedAfter ? 'allowed' : 'denied';
    const previous = changes.at(-1);
    const ruleLabels = decidingLabels([...before, ...after], flow);
    if (previous?.after === verdict && isAdjacent(previous, range)) {
      previous.last = range.last;
      previous.ruleLabels = [...new Set([...previous.ruleLabels, ...ruleLabels])];
    } else changes.push({ ...range, after: verdict, ruleLabels });
  }
  return changes;
}

export interface NamedPeersOptions {
  /** The selectors of DNS names in the rules. */
  selectors: NameSelectors;
  resolved: readonly ResolvedAddress[];
  identities: CidrIdentities;
  /** Returns the closest CIDR of the rules around an address. */
  rangeOf: (address: string) => string | undefined;
  /**
   * "0.0.0.0/0" if the rules have that CIDR. The peer of a selector has no address, and counts as inside this CIDR only.
   * "::/0" is not considered, so rules for it apply only to the peers of resolved IPv6 addresses.
   */
  everywhere: string | undefined;
}

/**
 * The peers that represent DNS names in a comparison. There is one for each selector of the rules. Resolved addresses get
 * further ones if they match another combination of selectors and CIDR.
 */
export class NamedPeers {
  /** The peers of resolved addresses, by container and address. */
  readonly #resolved = new Map<string, Peer>();
  readonly #byId = new Map<number, Peer>();
  readonly #identities: CidrIdentities;

  constructor({ selectors, resolved, identities, rangeOf, everywhere }: NamedPeersOptions) {
    this.#identities = identities;
    for (const selector of selectors)
      this.#add(selectors.selecting(exampleName(selector)), everywhere, [`fqdn:${selector}`]);
    for (const { container, address, names } of resolved) {
      const selecting = selectorsAt(address, [
        ...new Set(names.flatMap((name) => selectors.selecting(name))),
      ]);
      if (selecting.length === 0) continue;
      const within = rangeOf(address);
      const labels = [
        ...selecting.map((each) => `fqdn:${each}`),
        ...(within === undefined ? [] : [`cidr:${within}`]),
      ];
      this.#resolved.set(`${container} ${address}`, this.#add(selecting, within, labels));
    }
  }

  /** Returns the peer of an address for a container; undefined if it has resolved no name of the rules to it. */
  at(address: string, container = ''): Peer | undefined {
    return this.#resolved.get(`${container} ${address}`);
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

// Compares the rules on requests of two policies.

export interface RequestDifference {
  /**
   * How the rules differ. "added" means that a side had no rules on requests before, or had rules of another kind, such
   * as on TLS server names instead of HTTP. Only "added" resets the connections that are open.
   */
  change: 'added' | 'changed' | 'removed';
  /** Labels of the rules on requests that apply, in the old policy and in the new one. */
  ruleLabels: string[];
}

/** Returns how the rules on requests change for a connection; undefined if they do not, or the new policy denies it. */
export function compareRequests(
  before: SideEntries[],
  after: SideEntries[],
  flow: Flow,
): RequestDifference | undefined {
  const [old, next] = [requestFilters(before, flow), requestFilters(after, flow)];
  const changes = next.map((filter, side) => filterChange(old[side], filter));
  if (changes.every((change) => change === undefined) || !isAllowed(after, flow)) return undefined;
  const isKept = next.some((filter) => filter !== undefined);
  const change = changes.includes('added') ? 'added' : isKept ? 'changed' : 'removed';
  return { change, ruleLabels: [...new Set([...filterLabels(before, old), ...filterLabels(after, next)])] };
}

/** Returns the TCP ports on which the rules on requests between two peers change. */
export function compareRequestPorts(
  before: SideEntries[],
  after: SideEntries[],
  published: readonly Port[],
): (PortRange & RequestDifference)[] {
  const sides = [...before, ...after];
  const restricted = sides.flatMap(({ requests }) => requests.map((entry) => ({ ...entry, protocol: TCP })));
  const open = published
    .filter(({ protocol }) => protocol === TCP)
    .map((port) => ({ ...port, portBits: 16 }));
  const ranges = splitPorts([...restricted, ...open, ...sides.flatMap(({ entries }) => entries)]);
  const changes: (PortRange & RequestDifference)[] = [];
  for (const range of ranges.filter(({ protocol }) => protocol === TCP)) {
    const flow = {
      protocol: TCP,
      port: range.first,
      published: open.some(({ port }) => port === range.first),
    };
    const found = compareRequests(before, after, flow);
    const previous = changes.at(-1);
    if (found === undefined) continue;
    if (previous?.change === found.change && isAdjacent(previous, range)) {
      previous.last = range.last;
      previous.ruleLabels = [...new Set([...previous.ruleLabels, ...found.ruleLabels])];
    } else changes.push({ ...range, ...found });
  }
  return changes;
}

type Filter = RequestFilter | undefined;

function requestFilters(sides: SideEntries[], flow: Flow): Filter[] {
  return sides.map(({ requests, direction, peer, sameNetwork }) =>
    decideFilter(requests, { direction, peer, sameNetwork, ...flow }),
  );
}

function filterChange(before: Filter, after: Filter): RequestDifference['change'] | undefined {
  if (after === undefined) return before && 'removed';
  if (before?.kind !== after.kind) return 'added';
  return filterContent(before) === filterContent(after) ? undefined : 'changed';
}

/**
 * Returns the labels of the rules in the filter of each side. A filter has a list of alternatives, a "layer", for each
 * source of rules (policy/requests/filter.ts). `rule` is a position in `rules`, starting at 1.
 */
function filterLabels(sides: SideEntries[], filters: Filter[]): string[] {
  return sides.flatMap(({ rules }, side) =>
    (filters[side]?.layers ?? []).flatMap((layer) =>
      layer.flatMap(({ rule }) => rules[rule - 1]?.rule.labels ?? []),
    ),
  );
}
