/**
 * Defines the entries of the policy map, the BPF map in which the datapath looks up whether to allow a new connection.
 * Each endpoint has its own entries. An entry allows or denies a peer on a protocol and a prefix of ports. The peer is
 * an identity, or a "class" that stands for many, such as the whole world.
 *
 * For each peer, the datapath finds only the entry with the longest prefix. `EntryTable` therefore merges overlapping
 * entries so that this one has the right verdict. For example, a deny of all TCP ports removes an allow of TCP port 80
 * for the same peer.
 */
import { TCP, UDP } from '../../base/core/index.ts';
import { type PortPrefix, prefixCovers } from './port-prefix.ts';

export type Direction = 'ingress' | 'egress';
export type Verdict = 'allow' | 'deny';
/**
 * Bit masks for kinds of connections. A connection is "near" if the peer reaches the endpoint over a network that both
 * are on, or if the peer is another host of the cluster; otherwise it is "far". It is "published" if it uses a published
 * port of the host. Bits 0 to 3 stand for far, near, published and far, and published and near.
 */
export const CONNECTIONS = { all: 0b1111, published: 0b1100, near: 0b1010, far: 0b0101 } as const;

/** Which of peer, protocol and port an entry specifies, in Cilium's terms. */
export type Match = 'none' | 'L3-Only' | 'L3-L4' | 'L4-Only' | 'all' | 'L3-Proto' | 'Proto-Only';

/** Peer classes: any peer, peers on a network of the subject, and external addresses. */
export const PEER_ANY = 0;
export const PEER_NETWORK = 0xffff_ffff;
export const PEER_WORLD = 2;
/** An entry for this peer means that the agent handles the subject's DNS queries. Same as in bpf/lib/policy/policy.h. */
export const PEER_DNS = 0xffff_fffe;
/** The peers of the entries that only Docker's bridges use (bridges.ts). */
export const PEER_OPEN = 0xffff_fffd;
export const PEER_HIDDEN = 0xffff_fffc;
/** The peers of the denials that go by the port which a client has used (frontends.ts). */
export const FRONTEND_PEERS = { host: 0xffff_fffb, service: 0xffff_fffa } as const;
export const PEER_FRONTEND = 0xffff_fff9;
/** The peer of the entity `broadcast`. The datapath looks it up for the copies of a broadcast or multicast datagram. */
export const PEER_BROADCAST = 0xffff_fff8;

export const DNS_PORT = 53;
export const DNS_PROTOCOLS: readonly number[] = [TCP, UDP];

/** One entry of the policy map. */
export interface PolicyEntry {
  direction: Direction;
  /** An identity, or a class: PEER_ANY, PEER_NETWORK or PEER_WORLD. */
  peer: number;
  /** The IANA protocol number; 0 matches all protocols and ports. */
  protocol: number;
  port: number;
  /** Prefix length of `port` in bits; 0 matches all ports. */
  portBits: number;
  verdict: Verdict;
  /**
   * The kinds of connections that an allow applies to, as a mask of `CONNECTIONS`. Others ignore the entry. Default:
   * all.
   */
  only?: number;
  /** The highest claim for this peer and these ports: see authentication.ts. `only` does not limit it. */
  authentication?: number;
  /** 1-based position of the rule; 0 for the default isolation. */
  rule: number;
}

/** Returns the connections that an entry applies to. */
export function entryConnections({ only = CONNECTIONS.all }: Pick<PolicyEntry, 'only'>): number {
  return only;
}

/** Returns a copy of the entry that applies only to these kinds of connections. */
export function limitedTo({ only: _, ...entry }: PolicyEntry, connections: number): PolicyEntry {
  return connections === CONNECTIONS.all ? entry : { ...entry, only: connections };
}

/** Whether `outer` contains every protocol and port of `inner`. */
export function entryCovers(outer: PortSet, inner: PortSet): boolean {
  if (outer.protocol === 0) return true;
  return (
    outer.protocol === inner.protocol &&
    prefixCovers({ port: outer.port, bits: outer.portBits }, { port: inner.port, bits: inner.portBits })
  );
}

/** A protocol with a port prefix. */
export interface PortSet {
  protocol: number;
  port: number;
  portBits: number;
}

/** Returns how many bits of protocol and port a set specifies. */
export function portPrefixLength({ protocol, portBits }: PortSet): number {
  return protocol === 0 ? 0 : 8 + portBits;
}

export function portSet(protocol: number, { port, bits }: PortPrefix): PortSet {
  return { protocol, port, portBits: bits };
}

export function byPeer<T extends { peer: number }>(items: readonly T[]): Map<number, T[]> {
  const groups = new Map<number, T[]>();
  for (const item of items) {
    const group = groups.get(item.peer);
    if (group === undefined) groups.set(item.peer, [item]);
    else group.push(item);
  }
  return groups;
}

export function entryMatch(entry: PolicyEntry): Match {
  if (entry.portBits > 0) return entry.peer === PEER_ANY ? 'L4-Only' : 'L3-L4';
  if (entry.protocol > 0) return entry.peer === PEER_ANY ? 'Proto-Only' : 'L3-Proto';
  return entry.peer === PEER_ANY ? 'all' : 'L3-Only';
}

/**
 * Collects the entries for one peer and direction, so that the longest match gives the correct verdict: an entry also
 * allows what wider entries allow. Removes redundant entries.
 */
class EntryGroup {
  /** Entries by port, for each combination of protocol and prefix length. */
  readonly #levels = new Map<number, Map<number, PolicyEntry>>();

  /** Adds an entry. For the same ports, a deny replaces an allow, and two allows are merged. */
  add(entry: PolicyEntry): void {
    const level = matchLevel(entry.protocol, entry.portBits);
    let ports = this.#levels.get(level);
    if (ports === undefined) this.#levels.set(level, (ports = new Map()));
    const present = ports.get(entry.port);
    ports.set(entry.port, present === undefined ? entry : merge(present, entry));
  }

  *entries(): Generator<PolicyEntry> {
    for (const ports of this.#levels.values()) {
      for (const entry of ports.values()) {
        const wider = [...this.#widerThan(entry)];
        if (wider.some(({ verdict }) => verdict === 'deny')) continue;
        const allowed = wider.reduce((sum, each) => sum | entryConnections(each), 0);
        if (entry.verdict === 'deny') yield entry;
        else if ((entryConnections(entry) | allowed) !== allowed)
          yield limitedTo(entry, entryConnections(entry) | allowed);
      }
    }
  }

  /** Yields the entries that contain the ports of an entry. */
  *#widerThan(entry: PolicyEntry): Generator<PolicyEntry> {
    if (entry.protocol === 0) return;
    for (let bits = entry.portBits - 1; bits >= 0; bits--) {
      const port = bits === 0 ? 0 : entry.port & (0xffff << (16 - bits)) & 0xffff;
      const wider = this.#levels.get(matchLevel(entry.protocol, bits))?.get(port);
      if (wider !== undefined) yield wider;
    }
    const widest = this.#levels.get(matchLevel(0, 0))?.get(0);
    if (widest !== undefined) yield widest;
  }
}

/** Collects entries for all peers. */
export class EntryTable {
  readonly #groups = new Map<number, EntryGroup>();

  constructor(entries: readonly PolicyEntry[] = []) {
    for (const entry of entries) this.add(entry);
  }

  add(entry: PolicyEntry): void {
    let group = this.#groups.get(entry.peer);
    if (group === undefined) this.#groups.set(entry.peer, (group = new EntryGroup()));
    group.add(entry);
  }

  /** Returns the entries that are not redundant. */
  list(): PolicyEntry[] {
    return [...this.#groups.values()].flatMap((group) => [...group.entries()]);
  }
}

/** Returns an entry that denies if one of two does, and otherwise allows what either allows. */
function merge(present: PolicyEntry, added: PolicyEntry): PolicyEntry {
  if (present.verdict !== added.verdict) return present.verdict === 'deny' ? present : added;
  const [before, after] = [entryConnections(present), entryConnections(added)];
  return limitedTo((before | after) === before ? present : added, before | after);
}

/** Packs a protocol and a prefix length into one key. A length has 17 possible values, 0 to 16. */
function matchLevel(protocol: number, bits: number): number {
  return protocol * 17 + bits;
}
