/**
 * `weir policy import --dry-run` must find the connections whose verdict an import would change. This file computes the
 * entries that the BPF policy map would have under one policy, and indexes them. verdict-change.ts builds one index for
 * the current policy and one for the new policy, and compares them.
 *
 * An entry allows or denies a range of ports between two identities, which are numbers that stand for sets of labels.
 * Its "subject" is the identity whose policy has the entry, and its "peer" is the other end of the connection. A
 * connection has two "sides" that must both allow it: the source's egress, and the destination's ingress.
 */
import {
  classifyPeer,
  type CompiledPolicy,
  decide,
  type Direction,
  filterContent,
  findBridgePath,
  hasPolicy,
  openGroups,
  type Peer,
  PEER_ANY,
  PEER_HIDDEN,
  PEER_OPEN,
  type PolicyContext,
  type PolicyEntry,
  type Query,
  type RequestEntry,
  resolver,
} from '../../../policy/index.ts';

/** The policy entries of all endpoints under one policy, by "<subject> <direction> <peer>". */
export class EntryIndex {
  readonly #entries = new Map<string, PolicyEntry[]>();
  readonly #requests = new Map<string, RequestEntry[]>();
  readonly #policy: CompiledPolicy;
  readonly #context: PolicyContext;
  /** Caches the network groups of each identity. */
  readonly #groupsById = new Map<number, number[]>();

  constructor(policy: CompiledPolicy, peers: readonly Peer[], context: PolicyContext) {
    this.#policy = policy;
    this.#context = context;
    const resolveOne = resolver(policy, peers, context);
    for (const subject of peers.filter(hasPolicy)) {
      const { entries, requests } = resolveOne(subject);
      for (const entry of entries) append(this.#entries, subject, entry);
      for (const entry of requests) append(this.#requests, subject, entry);
    }
  }

  /** Whether a source has egress entries for exactly this destination. */
  names(source: Peer, destination: Peer): boolean {
    return this.#entries.has(`${source.id} egress ${destination.id}`);
  }

  /** Returns where the entries differ in ports or verdicts. The rule numbers are ignored. */
  difference(other: EntryIndex): MayDiffer {
    return findDifference(this.#entries, other.#entries, (entry) =>
      [entry.protocol, entry.port, entry.portBits, entry.verdict, entry.only, entry.authentication].join(' '),
    );
  }

  /** The same for the L7 rules, such as those on HTTP requests. */
  requestDifference(other: EntryIndex): MayDiffer {
    return findDifference(this.#requests, other.#requests, ({ port, portBits, near, far }) =>
      [port, portBits, near && filterContent(near), far && filterContent(far)].join(' '),
    );
  }

  /** Returns the egress entries of the source and the ingress entries of the destination. */
  sidesOf(source: Peer, destination: Peer): SideEntries[] {
    return [
      this.#sideEntries('egress', source, destination),
      this.#sideEntries('ingress', destination, source),
    ];
  }

  #sideEntries(direction: Direction, subject: Peer, peer: Peer): SideEntries {
    const sameNetwork = this.#shareNetwork(subject, peer);
    const peerIds = [...new Set([peer.id, classifyPeer(peer, sameNetwork), PEER_ANY])];
    const bridged = this.#isBridged(direction, subject, peer, sameNetwork);
    if (bridged) peerIds.push(PEER_OPEN, PEER_HIDDEN);
    const keys = peerIds.map((id) => `${subject.id} ${direction} ${id}`);
    const entries = keys.flatMap((key) => this.#entries.get(key) ?? []);
    const requests = keys.flatMap((key) => this.#requests.get(key) ?? []);
    return {
      direction,
      subject,
      peer,
      sameNetwork,
      bridged,
      entries,
      requests,
      rules: this.#policy.rules,
    };
  }

  /** Docker separates the containers of different bridges, which the default isolation of weir's networks stands for here. */
  #isBridged(direction: Direction, subject: Peer, peer: Peer, sameNetwork: boolean): boolean {
    if (hasPolicy(peer) && !sameNetwork) return false;
    const [source, destination] = direction === 'egress' ? [subject, peer] : [peer, subject];
    return findBridgePath({ source, destination, context: this.#context })[direction];
  }

  /** Whether two identities have a network group in common, closed networks excluded. */
  #shareNetwork(subject: Peer, peer: Peer): boolean {
    const peerGroups = this.#networkGroupsOf(peer);
    return this.#networkGroupsOf(subject).some((group) => peerGroups.includes(group));
  }

  #networkGroupsOf(peer: Peer): number[] {
    let groups = this.#groupsById.get(peer.id);
    if (groups === undefined) this.#groupsById.set(peer.id, (groups = openGroups(peer, this.#context)));
    return groups;
  }
}

/** Returns false for a pair of peers to which the same entries apply under both policies. */
export type MayDiffer = (source: Peer, destination: Peer) => boolean;

/** The result is called for every pair of peers, so it builds no keys and looks up no networks. */
function findDifference<Entry>(
  before: ReadonlyMap<string, Entry[]>,
  after: ReadonlyMap<string, Entry[]>,
  textOf: (entry: Entry) => string,
): MayDiffer {
  const fingerprint = (entries: Entry[] = []): string => entries.map(textOf).toSorted().join();
  const changed = { ingress: new Map<number, Set<number>>(), egress: new Map<number, Set<number>>() };
  for (const key of new Set([...before.keys(), ...after.keys()])) {
    if (fingerprint(before.get(key)) === fingerprint(after.get(key))) continue;
    const [subject, direction, peer] = key.split(' ');
    changed[direction as Direction].getOrInsert(Number(subject), new Set()).add(Number(peer));
  }
  const concerns = (peers: Set<number> | undefined, peer: Peer): boolean =>
    peers !== undefined &&
    [peer.id, classifyPeer(peer, true), PEER_ANY, PEER_OPEN, PEER_HIDDEN].some((id) => peers.has(id));
  return (source, destination) =>
    concerns(changed.egress.get(source.id), destination) ||
    concerns(changed.ingress.get(destination.id), source);
}

/** The policy entries that apply to one direction between two peers. */
export interface SideEntries {
  direction: Direction;
  subject: Peer;
  peer: Peer;
  sameNetwork: boolean;
  bridged: boolean;
  entries: PolicyEntry[];
  requests: RequestEntry[];
  rules: CompiledPolicy['rules'];
}

export type Flow = Pick<Query, 'protocol' | 'port' | 'published' | 'hidden' | 'isAuthenticated'>;

/** Whether both sides allow a connection. A side without a policy, such as the host or the world, allows everything. */
export function isAllowed(sides: SideEntries[], flow: Flow): boolean {
  return sides.every(({ direction, subject, peer, sameNetwork, bridged, entries }) => {
    if (!hasPolicy(subject)) return true;
    return decide(entries, { direction, peer, sameNetwork, bridged, ...flow }).verdict === 'allow';
  });
}

function append<Entry extends PolicyEntry | RequestEntry>(
  lists: Map<string, Entry[]>,
  subject: Peer,
  entry: Entry,
): void {
  const key = `${subject.id} ${entry.direction} ${entry.peer}`;
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [entry]);
  else list.push(entry);
}
