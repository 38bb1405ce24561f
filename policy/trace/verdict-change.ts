import { type Family, familyOf, parseCidr, prefixAround } from '../../base/index.ts';
import { CidrIdentities, type CidrIdentity, RESERVED, isEndpointIdentity } from '../../identity/index.ts';
import { type CompiledPolicy, compile, withCidrs } from '../resolve/compile.ts';
import { decide } from '../resolve/decide.ts';
import { type Direction, PEER_ANY, type PolicyEntry, type PortSet } from '../resolve/entry.ts';
import {
  type Peer,
  type PolicyContext,
  classOf,
  isOtherMachine,
  openGroupsOf,
} from '../resolve/isolation.ts';
import { NameSelectors } from '../resolve/name-selectors.ts';
import { resolver } from '../resolve/resolve.ts';
import type { Rule } from '../rule.ts';
import { NamedPeers } from './named-peers.ts';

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

/** Represents all protocols without entries of their own. */
const OTHER_PROTOCOL = 255;
const LAST_PORT = 65_535;

/**
 * Compares the verdicts of two policies for endpoints, reserved identities, and the CIDRs and DNS names in either policy. Does not
 * change the policy in force.
 */
export class PolicyComparison {
  readonly #cidrs: CidrLookup;
  readonly #named: NamedPeers;
  readonly #peers: readonly Peer[];
  readonly #published: ReadonlyMap<number, readonly Port[]>;
  readonly #before: EntryIndex;
  readonly #after: EntryIndex;
  /** Keys of the entry index whose entries differ. */
  readonly #changedKeys: ReadonlySet<string>;
  /** "<subject> <direction>" of these keys. */
  readonly #changedSubjects: ReadonlySet<string>;

  constructor(policies: { before: readonly Rule[]; after: readonly Rule[] }, host: ComparedHost) {
    const [before, after] = [compile(policies.before), compile(policies.after)];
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
    this.#published = host.published ?? new Map();
    this.#before = new EntryIndex(withCidrs(before, after.cidrs), this.#peers, host.context);
    this.#after = new EntryIndex(withCidrs(after, before.cidrs), this.#peers, host.context);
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
  }

  /** Returns whether each policy allows a connection. */
  compareConnection({ source, destination, ...flow }: LiveConnection): { before: boolean; after: boolean } {
    const [from, to] = [this.#peerOf(source), this.#peerOf(destination)];
    const isAllowedBy = (index: EntryIndex): boolean => isAllowed(index.sidesOf(from, to), flow);
    return { before: isAllowedBy(this.#before), after: isAllowedBy(this.#after) };
  }

  /** Returns the labels of the rules that match a connection, in the old policy and in the new one. */
  ruleLabelsOf({ source, destination, ...flow }: LiveConnection): string[] {
    const [from, to] = [this.#peerOf(source), this.#peerOf(destination)];
    return ruleLabelsOf([...this.#before.sidesOf(from, to), ...this.#after.sidesOf(from, to)], flow);
  }

  #peerOf(end: Peer | string): Peer {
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
    // for a source without rules for a name, its addresses are part of the world
    const entries = [...before, ...after].flatMap((side) => side.entries);
    if (destination.named !== undefined && entries.every(({ peer }) => peer !== destination.id)) return [];
    const published = isOtherMachine(source.id) ? (this.#published.get(destination.id) ?? []) : [];
    return comparePorts(before, after, published).map((change) => ({ source, destination, ...change }));
  }
}

/** The endpoints, networks and published ports for which policies are compared. */
export interface ComparedHost {
  /** Identities of endpoints, and reserved identities. */
  peers: readonly Peer[];
  context: PolicyContext;
  /** Published container ports by identity. */
  published?: ReadonlyMap<number, readonly Port[]>;
  /** The DNS names that have resolved to each external address. */
  resolved?: ReadonlyMap<string, readonly string[]>;
}

interface Port {
  /** IANA number. */
  protocol: number;
  port: number;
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
    const addressFamily = familyOf(address);
    for (const { family, length } of this.#lengths) {
      if (family !== addressFamily) continue;
      const identity = this.#byPrefix.get(prefixAround(address, length).text);
      if (identity !== undefined) return identity;
    }
    return undefined;
  }
}

function hasPolicy({ id }: Peer): boolean {
  return id === RESERVED.init || isEndpointIdentity(id);
}

/** The policy entries of all endpoints under one policy, by "<subject> <direction> <peer>". */
class EntryIndex {
  readonly #entries = new Map<string, PolicyEntry[]>();
  readonly #policy: CompiledPolicy;
  readonly #context: PolicyContext;
  /** Caches the network groups of each identity. */
  readonly #groupsById = new Map<number, number[]>();

  constructor(policy: CompiledPolicy, peers: readonly Peer[], context: PolicyContext) {
    this.#policy = policy;
    this.#context = context;
    const resolveOne = resolver(policy, peers, context);
    for (const subject of peers.filter(hasPolicy)) {
      for (const entry of resolveOne(subject).entries) {
        const key = `${subject.id} ${entry.direction} ${entry.peer}`;
        const list = this.#entries.get(key);
        if (list === undefined) this.#entries.set(key, [entry]);
        else list.push(entry);
      }
    }
  }

  /** Returns the keys whose entries differ in ports or verdicts. The rule numbers are ignored. */
  difference(other: EntryIndex): Set<string> {
    const keys = [...new Set([...this.#entries.keys(), ...other.#entries.keys()])];
    return new Set(keys.filter((key) => this.#fingerprint(key) !== other.#fingerprint(key)));
  }

  #fingerprint(key: string): string {
    const entries = this.#entries.get(key) ?? [];
    const texts = entries.map(
      (entry) => `${entry.protocol} ${entry.port} ${entry.portBits} ${entry.verdict} ${entry.only ?? ''}`,
    );
    return texts.toSorted().join();
  }

  /** Returns the egress entries of the source and the ingress entries of the destination. */
  sidesOf(source: Peer, destination: Peer): SideEntries[] {
    return [this.#sideOf('egress', source, destination), this.#sideOf('ingress', destination, source)];
  }

  #sideOf(direction: Direction, subject: Peer, peer: Peer): SideEntries {
    const sameNetwork = this.#shareNetwork(subject, peer);
    const peerIds = [...new Set([peer.id, classOf(peer, sameNetwork), PEER_ANY])];
    const keys = peerIds.map((id) => `${subject.id} ${direction} ${id}`);
    const entries = keys.flatMap((key) => this.#entries.get(key) ?? []);
    return { direction, subject, peer, sameNetwork, keys, entries, rules: this.#policy.rules };
  }

  /** Whether two identities have a network group in common, closed networks excluded. */
  #shareNetwork(subject: Peer, peer: Peer): boolean {
    const peerGroups = this.#groupsOf(peer);
    return this.#groupsOf(subject).some((group) => peerGroups.includes(group));
  }

  #groupsOf(peer: Peer): number[] {
    let groups = this.#groupsById.get(peer.id);
    if (groups === undefined) this.#groupsById.set(peer.id, (groups = openGroupsOf(peer, this.#context)));
    return groups;
  }
}

/** The policy entries that apply to one direction between two peers. */
interface SideEntries {
  direction: Direction;
  subject: Peer;
  peer: Peer;
  sameNetwork: boolean;
  /** Keys of the entries in the index. */
  keys: string[];
  entries: PolicyEntry[];
  rules: CompiledPolicy['rules'];
}

type Flow = Pick<LiveConnection, 'protocol' | 'port' | 'published'>;

function isAllowed(sides: SideEntries[], flow: Flow): boolean {
  return sides.every(({ direction, subject, peer, sameNetwork, entries }) => {
    if (!hasPolicy(subject)) return true;
    return decide(entries, { direction, peer, sameNetwork, ...flow }).verdict === 'allow';
  });
}

function ruleLabelsOf(sides: SideEntries[], flow: Flow): string[] {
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
    const ruleLabels = ruleLabelsOf([...before, ...after], flow);
    if (previous?.after === verdict && isAdjacent(previous, range)) {
      previous.last = range.last;
      previous.ruleLabels = [...new Set([...previous.ruleLabels, ...ruleLabels])];
    } else changes.push({ ...range, after: verdict, ruleLabels });
  }
  return changes;
}

function isAdjacent(previous: PortRange, next: PortRange): boolean {
  return previous.protocol === next.protocol && previous.last === next.first - 1;
}

interface PortRange {
  protocol: number;
  except: number[];
  first: number;
  last: number;
}

/** Splits all ports of all protocols into ranges in which every entry matches either all ports or none. */
function splitPorts(entries: readonly PortSet[]): PortRange[] {
  const startsByProtocol = new Map<number, Set<number>>();
  for (const { protocol, port, portBits } of entries) {
    const starts = startsByProtocol.get(protocol) ?? new Set([0]);
    startsByProtocol.set(protocol, starts.add(port).add(port + 2 ** (16 - portBits)));
  }
  const withEntries = [...startsByProtocol.keys()].filter((protocol) => protocol !== 0);
  startsByProtocol.set(0, new Set([0]));
  return [...startsByProtocol].flatMap(([protocol, starts]) => {
    const except = protocol === 0 ? withEntries : [];
    const sorted = [...starts].filter((start) => start <= LAST_PORT).toSorted((a, b) => a - b);
    return sorted.map((first, at) => ({
      protocol,
      except,
      first,
      last: (sorted[at + 1] ?? LAST_PORT + 1) - 1,
    }));
  });
}
