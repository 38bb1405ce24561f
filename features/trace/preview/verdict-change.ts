import { type Family, ipFamily, parseCidr, prefixAround } from '../../../base/core/index.ts';
import { CidrIdentities, type CidrIdentity, RESERVED } from '../../../base/identity/index.ts';
import {
  compile,
  decide,
  type Direction,
  isOtherMachine,
  peerMeshNetworks,
  NameSelectors,
  type Peer,
  type PolicyContext,
  type Rule,
  withCidrs,
} from '../../../policy/index.ts';
import { EntryIndex, type Flow, isAllowed, type SideEntries } from './entry-index.ts';
import { NamedPeers } from './named-peers.ts';
import { isAdjacent, type Port, type PortRange, splitPorts } from './port-ranges.ts';
import { compareRequestPorts, compareRequests, type RequestDifference } from './request-change.ts';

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

/** Represents all protocols without entries of their own. */
const OTHER_PROTOCOL = 255;

/**
 * Compares the verdicts of two policies for endpoints, reserved identities, and the CIDRs and DNS names in either policy. Does not
 * change the policy in force.
 */
export class PolicyComparison {
  readonly #cidrs: CidrLookup;
  readonly #named: NamedPeers;
  readonly #peers: readonly Peer[];
  readonly #ofMesh: readonly Peer[];
  /** The peers that containers of other clusters can reach. */
  readonly #inMesh: readonly Peer[];
  readonly #published: ReadonlyMap<number, readonly Port[]>;
  readonly #before: EntryIndex;
  readonly #after: EntryIndex;
  /** Keys of the entry index whose entries differ. */
  readonly #changedKeys: ReadonlySet<string>;
  /** "<subject> <direction>" of these keys. */
  readonly #changedSubjects: ReadonlySet<string>;

  constructor(policies: { before: readonly Rule[]; after: readonly Rule[] }, host: ComparedHost) {
    const cluster = host.context.cluster?.();
    const [before, after] = [compile(policies.before, cluster), compile(policies.after, cluster)];
    const identities = new CidrIdentities();
    const cidrs = identities.replace([...new Set([...before.cidrs, ...after.cidrs])]);
    this.#cidrs = new CidrLookup(cidrs);
    this.#named = new NamedPeers({
      selectors: new NameSelectors([...before.names, ...after.names]),
      resolved: host.resolved ?? new Map(),
      identities,
      rangeOf: (address) => this.#cidrs.longestMatch(address)?.cidr,
      everywhere: cidrs.find(({ cidr }) => cidr === '0.0.0.0/0')?.cidr,
    });
    this.#peers = [...host.peers, ...cidrs, ...this.#named.list()];
    this.#ofMesh = host.ofMesh ?? [];
    this.#inMesh = host.peers.filter((peer) => peerMeshNetworks(peer, host.context).length > 0);
    const all = [...this.#peers, ...this.#ofMesh];
    this.#published = host.published ?? new Map();
    this.#before = new EntryIndex(withCidrs(before, after.cidrs), all, host.context);
    this.#after = new EntryIndex(withCidrs(after, before.cidrs), all, host.context);
    this.#changedKeys = this.#before.difference(this.#after);
    this.#changedSubjects = new Set([...this.#changedKeys].map((key) => key.slice(0, key.lastIndexOf(' '))));
  }

  /**
   * Yields the changes, one source at a time, so that the caller can pause in between. A change for a CIDR does not
   * apply to the longer prefixes inside it, which have changes of their own.
   */
  *changes(): Generator<VerdictChange[], void> {
    for (const source of this.#peers.filter(({ named }) => named === undefined)) {
      yield this.#peers.flatMap((destination) => this.#compare(source, destination));
    }
    yield* this.#acrossClusters((source, destination) => this.#compare(source, destination));
  }

  /** Yields the changes of rules on requests, as `changes` does. */
  *requestChanges(): Generator<RequestChange[], void> {
    const hasRules = (peer: Peer, direction: Direction): boolean =>
      [this.#before, this.#after].some((index) => index.hasRequestRules(peer, direction));
    const servers = this.#peers.filter((peer) => hasRules(peer, 'ingress'));
    for (const source of this.#peers.filter(({ named }) => named === undefined)) {
      const destinations = hasRules(source, 'egress') ? this.#peers : servers;
      if (destinations.length > 0) yield destinations.flatMap((each) => this.#compareRequests(source, each));
    }
    yield* this.#acrossClusters((source, destination) =>
      hasRules(source, 'egress') || hasRules(destination, 'ingress')
        ? this.#compareRequests(source, destination)
        : [],
    );
  }

  *#acrossClusters<Change>(
    compare: (source: Peer, destination: Peer) => Change[],
  ): Generator<Change[], void> {
    for (const own of this.#inMesh)
      yield this.#ofMesh.flatMap((other) => [...compare(own, other), ...compare(other, own)]);
  }

  /** Returns how the rules on requests change for a connection that the new policy allows. */
  requestChangeOf({ source, destination, ...flow }: LiveConnection): RequestDifference | undefined {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination)];
    return compareRequests(this.#before.sidesOf(from, to), this.#after.sidesOf(from, to), flow);
  }

  /** Returns whether each policy allows a connection. */
  compareConnection({ source, destination, ...flow }: LiveConnection): { before: boolean; after: boolean } {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination)];
    const isAllowedBy = (index: EntryIndex): boolean => isAllowed(index.sidesOf(from, to), flow);
    return { before: isAllowedBy(this.#before), after: isAllowedBy(this.#after) };
  }

  /** Returns the labels of the rules that match a connection, in the old policy and in the new one. */
  ruleLabelsOf({ source, destination, ...flow }: LiveConnection): string[] {
    const [from, to] = [this.#toPeer(source), this.#toPeer(destination)];
    return decidingLabels([...this.#before.sidesOf(from, to), ...this.#after.sidesOf(from, to)], flow);
  }

  #toPeer(end: Peer | string): Peer {
    if (typeof end === 'string')
      return this.#named.byAddress.get(end) ?? this.#cidrs.longestMatch(end) ?? WORLD;
    const range = end.cidr === undefined ? undefined : this.#cidrs.longestMatch(end.cidr);
    return range === undefined ? end : { ...end, cidr: range.cidr, range: range.id };
  }

  #compare(source: Peer, destination: Peer): VerdictChange[] {
    const subjects = [`${source.id} egress`, `${destination.id} ingress`];
    if (!subjects.some((subject) => this.#changedSubjects.has(subject))) return [];
    const before = this.#before.sidesOf(source, destination);
    const after = this.#after.sidesOf(source, destination);
    if (!before.some(({ keys }) => keys.some((key) => this.#changedKeys.has(key)))) return [];
    if (isPartOfWorld(destination, [...before, ...after])) return [];
    const published = this.#publishedFor(source, destination);
    return comparePorts(before, after, published).map((change) => ({ source, destination, ...change }));
  }

  #compareRequests(source: Peer, destination: Peer): RequestChange[] {
    const before = this.#before.sidesOf(source, destination);
    const after = this.#after.sidesOf(source, destination);
    if (isPartOfWorld(destination, [...before, ...after])) return [];
    const published = this.#publishedFor(source, destination);
    return compareRequestPorts(before, after, published).map((change) => ({
      source,
      destination,
      ...change,
    }));
  }

  #publishedFor(source: Peer, destination: Peer): readonly Port[] {
    return isOtherMachine(source.id) ? (this.#published.get(destination.id) ?? []) : [];
  }
}

/** For a source without rules for a name, its addresses are part of the world. */
function isPartOfWorld({ id, named }: Peer, sides: readonly SideEntries[]): boolean {
  return named !== undefined && sides.every(({ entries }) => entries.every(({ peer }) => peer !== id));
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
  /** The DNS names that have resolved to each external address. */
  resolved?: ReadonlyMap<string, readonly string[]>;
}

/**
 * An existing connection. Source and destination are identities, or addresses if they are external. Another host has both: its
 * address is in `cidr`.
 */
export interface LiveConnection {
  source: Peer | string;
  destination: Peer | string;
  /** IANA number. */
  protocol: number;
  /** Destination port, or ICMP type. */
  port: number;
  /** Whether the connection uses a published port of the host. */
  published?: boolean;
  /** Whether both ends are on this host, or the path is encrypted. Default: containers are on this host. */
  isAuthenticated?: boolean;
}

const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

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
  const labels = sides.flatMap(({ direction, peer, sameNetwork, entries, rules }) => {
    const { rule } = decide(entries, { direction, peer, sameNetwork, ...flow });
    return rules[rule - 1]?.rule.labels ?? [];
  });
  return [...new Set(labels)];
}

type PortChange = Omit<VerdictChange, 'source' | 'destination'>;

function comparePorts(before: SideEntries[], after: SideEntries[], published: readonly Port[]): PortChange[] {
  const changes: PortChange[] = [];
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
