/**
 * Writes the policy map: the BPF map in which weir's programs look up whether a connection is allowed. Its keys have
 * identities of containers or address ranges. An entry allows or denies some ports between a subject and a peer.
 *
 * A policy has many entries, but a packet must see either the whole old policy or the whole new one. So each key also
 * contains a version number, the "generation", and the programs look only at the generation that the config map names.
 * Identities that are added or removed later change the entries of the current generation.
 *
 * For example, while generation 7 is in force, `replace` writes all entries of generation 8 beside it, and then writes
 * 8 to the config map. After 20 ms, a background task starts to delete generation 7. Since both exist for a moment, a
 * policy can use only half of the map.
 *
 * A second map, the request map, sends connections to weir's proxy if they have L7 rules, such as on HTTP requests. A
 * connection without an entry there bypasses these rules. So the request map's entries are written before the entries
 * that allow the connection, and deleted after them.
 */
import { UserError } from '../../../base/core/index.ts';
import type { Supervisor, Task } from '../../../base/core/index.ts';
import {
  decodePolicyKey,
  encodePolicyEntry,
  encodePolicyKey,
  policyEntrySize,
  policyKeyOffset,
  policyKeySize,
  PolicyScope,
  PolicyVerdict,
} from '../../../bpf/index.ts';
import type { Maps, PolicyEntry as MapEntry } from '../../../bpf/index.ts';
import { byPeer, CONNECTIONS, type PolicyEntry, type RequestEntry } from '../../../policy/index.ts';
import { HOST_FLAGS } from './host-subject.ts';
import { countMeshEntries, type PeerTable } from './mesh-room.ts';
import { GENERATIONS, toMapKey } from './policy-key.ts';
import type { FormerPeers, NextPolicy } from './renumber.ts';
import { RequestMap } from './request-map.ts';

type PolicyMaps = Pick<Maps, 'policy' | 'config' | 'request' | 'released' | 'passthrough'>;

const NO_REQUESTS: NextPolicy = { subjects: new Map(), hasPeer: () => false };
/** Delay before the old generation is deleted. A packet that still uses it is finished long before. */
const RETIRE_MS = 20;
/** Entries deleted per batch, so that deleting a large policy does not block the agent. */
const RETIRE_BATCH = 2048;

/** A policy has more entries than the policy map has space for. */
export class PolicyTooLargeError extends UserError {
  /** Size of a policy map that has space for the policy. */
  readonly mapSize: number;

  /**
   * @error POLICY_TOO_LARGE weir compiles the rules into entries of [BPF maps](maps.md), and a change, such as new
   * rules or a new container, needs more entries than a map can hold. The change is refused, and the previous policy
   * stays in force. Replace lists of ports and addresses by ranges. If the message names the policy map, you can
   * instead enlarge it with a setting such as `bpf-map-size: policy=262144`, and restart the agent. It needs twice the
   * entries of the policy, because it holds the old and the new one during a change. If the message names rules on
   * requests (HTTP, Kafka or TLS), use them for fewer ports and peers, or use the same rules for more of them. If it
   * names [other clusters](mesh.md#policy), their containers need more than the half of a map that they may use, and
   * some of them are not reachable: write rules that allow fewer of them, or enlarge the map.
   */
  constructor(size: number, capacity: number) {
    super(
      'POLICY_TOO_LARGE',
      `the policy needs ${size} map entries, and the policy map has space for ${capacity}`,
      { hint: 'replace lists of ports and addresses by ranges, or increase --bpf-map-size policy=…' },
    );
    this.mapSize = size * GENERATIONS;
  }
}

/** An entry with its subject: the identity to which the entry applies. */
type SubjectEntry = readonly [subject: number, entry: PolicyEntry];

/** The entries of a subject, by peer. */
type ByPeer = Map<number, PolicyEntry[]>;

function entryScope(entry: PolicyEntry): number {
  if (entry.protocol === 0) return PolicyScope.SCOPE_ANY;
  return entry.portBits === 0 ? PolicyScope.SCOPE_PROTOCOL : PolicyScope.SCOPE_PORT;
}

/**
 * Encodes a verdict. `only` limits an allow entry to some kinds of connections, such as those through a published port.
 */
function entryVerdict({ verdict, only }: PolicyEntry): number {
  if (verdict === 'deny') return PolicyVerdict.VERDICT_DENY;
  if (only === undefined) return PolicyVerdict.VERDICT_ALLOW;
  if (only === CONNECTIONS.published) return PolicyVerdict.VERDICT_PUBLISHED;
  return PolicyVerdict.VERDICT_SOME | only;
}

function mapValue(entry: PolicyEntry): MapEntry {
  const { authentication = 0, rule } = entry;
  return { verdict: entryVerdict(entry), scope: entryScope(entry), authentication, rule };
}

function encodeKeys(generation: number, entries: readonly SubjectEntry[]): Buffer {
  const keys = Buffer.alloc(entries.length * policyKeySize);
  entries.forEach(([subject, entry], at) =>
    encodePolicyKey(toMapKey(generation, subject, entry), keys, at * policyKeySize),
  );
  return keys;
}

function encodeValues(entries: readonly SubjectEntry[]): Buffer {
  const values = Buffer.alloc(entries.length * policyEntrySize);
  entries.forEach(([, entry], at) => encodePolicyEntry(mapValue(entry), values, at * policyEntrySize));
  return values;
}

/** Entries in the kernel's binary format. */
interface Encoded {
  keys: Buffer;
  values: Buffer;
  /** The number of entries whose peer is an identity of another cluster. */
  meshSize: number;
}

function encode(generation: number, entries: readonly SubjectEntry[]): Encoded {
  const meshSize = countMeshEntries(entries.map(([, entry]) => entry));
  return { keys: encodeKeys(generation, entries), values: encodeValues(entries), meshSize };
}

/** Returns the entries of all parts under one generation. */
function joined(generation: number, parts: readonly Encoded[]): Encoded {
  const keys = Buffer.concat(parts.map((part) => part.keys));
  const view = new DataView(keys.buffer, keys.byteOffset, keys.length);
  for (let at = policyKeyOffset.generation; at < keys.length; at += policyKeySize)
    view.setUint32(at, generation, true);
  const meshSize = parts.reduce((sum, part) => sum + part.meshSize, 0);
  return { keys, values: Buffer.concat(parts.map(({ values }) => values)), meshSize };
}

function* subjectEntries(bySubject: ReadonlyMap<number, ByPeer>): Generator<SubjectEntry, undefined> {
  for (const [subject, peers] of bySubject)
    for (const entries of peers.values()) for (const entry of entries) yield [subject, entry];
}

export class PolicyMap implements PeerTable {
  readonly requests: RequestMap;
  readonly #maps: PolicyMaps;
  readonly #supervisor: Supervisor;
  /** Entries of the generation in force. */
  #bySubject = new Map<number, ByPeer>();
  /** Caches the encoded entries of the subjects that `replace` has kept unchanged, until their entries change. */
  readonly #encoded = new WeakMap<ByPeer, Encoded>();
  #size = 0;
  #meshSize = 0;
  #generation: number;
  /** Entries of the previous generation that are not deleted yet. */
  #retired: { generation: number; entries: Iterator<SubjectEntry, undefined> } | undefined;
  #retiring: Task | undefined;
  /** Whether the map contains entries of an earlier process. */
  #isInherited = true;

  constructor(maps: PolicyMaps, supervisor: Supervisor) {
    this.requests = new RequestMap(maps);
    this.#maps = maps;
    this.#supervisor = supervisor;
    this.#generation = maps.config.get(0)?.generation ?? 0;
  }

  /** The generation in force; 0 before the first policy. */
  get generation(): number {
    return this.#generation;
  }

  /** Number of entries in force. */
  get size(): number {
    return this.#size;
  }

  /** The number of entries in force whose peer is an identity of another cluster. */
  get meshSize(): number {
    return this.#meshSize;
  }

  *entries(): Generator<PolicyEntry> {
    for (const [, entry] of subjectEntries(this.#bySubject)) yield entry;
  }

  /** Maximum number of entries of a policy. */
  get capacity(): number {
    return Math.floor(this.#maps.policy.map.maxEntries / GENERATIONS);
  }

  /** Whether a subject has an entry for a peer. */
  hasPeer(subject: number, peer: number): boolean {
    return this.#bySubject.get(subject)?.has(peer) ?? false;
  }

  /** Returns the entries of a subject for some peers. */
  entriesFor(subject: number, peers: readonly number[]): PolicyEntry[] {
    const entries = this.#bySubject.get(subject);
    return peers.flatMap((peer) => entries?.get(peer) ?? []);
  }

  hasSubject(subject: number): boolean {
    return this.#bySubject.has(subject);
  }

  /** Returns the number of entries of a subject. */
  sizeOf(subject: number): number {
    let size = 0;
    for (const entries of this.#bySubject.get(subject)?.values() ?? []) size += entries.length;
    return size;
  }

  /**
   * Puts `desired` into force atomically, together with the present entries of the subjects `kept`. If this throws, the
   * old policy stays in force. Throws UserError POLICY_TOO_LARGE before anything is written.
   */
  replace(
    desired: ReadonlyMap<number, readonly PolicyEntry[]>,
    requests = NO_REQUESTS,
    hostFlags = 0,
    kept: ReadonlySet<number> = new Set(),
  ): void {
    const next = this.#generation + 1;
    const bySubject = new Map([...desired].map(([subject, entries]) => [subject, byPeer(entries)]));
    const entries = [...subjectEntries(bySubject)];
    const staying = [...this.#bySubject].filter(([subject]) => kept.has(subject));
    const size = staying.reduce((sum, [subject]) => sum + this.sizeOf(subject), entries.length);
    this.requireSpace(size);
    const encoded = joined(next, [encode(next, entries), ...staying.map((each) => this.#encodedOf(...each))]);
    this.#finishRetiring();
    // An import that the previous agent did not finish may have left entries under the next generation.
    if (this.#isInherited) this.#deleteOtherGenerations();
    this.requests.replace(this.#generation, requests, () =>
      this.#write(encoded, () => this.#activate(next, hostFlags)),
    );
    for (const [subject, peers] of staying) {
      bySubject.set(subject, peers);
      // The old generation is deleted later, from this copy, because `peers` may change meanwhile.
      this.#bySubject.set(subject, new Map(peers));
    }
    if (this.#isInherited) this.#deleteOtherGenerations();
    else this.#retire(next - 1, subjectEntries(this.#bySubject));
    this.#isInherited = false;
    this.#bySubject = bySubject;
    this.#size = size;
    this.#meshSize = encoded.meshSize;
  }

  /** Adds entries of a subject for new peers. Entries for peers that it already has are ignored. */
  add(
    subject: number,
    entries: readonly PolicyEntry[],
    requests: readonly RequestEntry[] = [],
    formerPeers?: FormerPeers,
  ): void {
    const present = this.#bySubject.get(subject) ?? new Map<number, PolicyEntry[]>();
    const fresh = entries.filter((entry) => !present.has(entry.peer));
    this.requireSpace(this.#size + fresh.length);
    const owned = fresh.map((entry) => [subject, entry] as const);
    this.requests.add(this.#generation, { subject, requests, formerPeers }, () =>
      this.#write(encode(this.#generation, owned)),
    );
    if (fresh.length > 0) this.#encoded.delete(present);
    for (const [peer, group] of byPeer(fresh)) present.set(peer, group);
    this.#bySubject.set(subject, present);
    this.#size += fresh.length;
    this.#meshSize += countMeshEntries(fresh);
  }

  /** Deletes all entries that have one of the identities as subject, or one of `peers` as peer. */
  remove(identities: readonly number[], peers = identities): void {
    const removed: SubjectEntry[] = [];
    for (const identity of identities) {
      for (const entries of this.#bySubject.get(identity)?.values() ?? [])
        removed.push(...entries.map((entry) => [identity, entry] as const));
      this.#bySubject.delete(identity);
    }
    for (const [subject, entriesByPeer] of this.#bySubject) {
      for (const identity of peers) {
        const entries = entriesByPeer.get(identity);
        if (entries === undefined) continue;
        removed.push(...entries.map((entry) => [subject, entry] as const));
        entriesByPeer.delete(identity);
        this.#encoded.delete(entriesByPeer);
      }
    }
    this.#size -= removed.length;
    this.#meshSize -= countMeshEntries(removed.map(([, entry]) => entry));
    this.#maps.policy.map.deleteBatch(encodeKeys(this.#generation, removed), removed.length);
    this.requests.remove(this.#generation, identities, peers);
  }

  /** Stops deleting old entries. The next process deletes the rest. */
  close(): void {
    this.#retired = undefined;
    void this.#retiring?.stop();
  }

  /** Throws PolicyTooLargeError if the map has no space for so many entries. */
  requireSpace(size: number): void {
    if (size > this.capacity) throw new PolicyTooLargeError(size, this.capacity);
  }

  #encodedOf(subject: number, peers: ByPeer): Encoded {
    // Generation 0 is a placeholder, which `joined` overwrites.
    const encoded = this.#encoded.get(peers) ?? encode(0, [...subjectEntries(new Map([[subject, peers]]))]);
    this.#encoded.set(peers, encoded);
    return encoded;
  }

  /** Writes all entries, then calls `then`. If either fails, no entry stays in the map. */
  #write({ keys, values }: Encoded, then?: () => void): void {
    const { map } = this.#maps.policy;
    const count = keys.length / policyKeySize;
    try {
      map.updateBatch(keys, values, count);
      then?.();
    } catch (error) {
      map.deleteBatch(keys, count);
      throw error;
    }
  }

  /** Puts a generation into force, together with the flags of the host firewall, by one write to the config map. */
  #activate(generation: number, hostFlags: number): void {
    const config = this.#maps.config.get(0);
    if (config !== undefined)
      this.#maps.config.set(0, { ...config, generation, flags: (config.flags & ~HOST_FLAGS) | hostFlags });
    this.#generation = generation;
  }

  /** Starts the background task that deletes the entries of a generation that is no longer in force. */
  #retire(generation: number, entries: Iterator<SubjectEntry, undefined>): void {
    this.#retired = { generation, entries };
    this.#retiring = this.#supervisor.start({
      name: 'delete the previous policy from the policy map',
      afterMs: RETIRE_MS,
      everyMs: RETIRE_MS,
      run: () => this.#deleteRetired(RETIRE_BATCH),
    });
  }

  #finishRetiring(): void {
    while (this.#retired !== undefined) this.#deleteRetired(RETIRE_BATCH);
  }

  #deleteRetired(limit: number): void {
    if (this.#retired === undefined) return;
    const { generation, entries } = this.#retired;
    const batch: SubjectEntry[] = [];
    let next = entries.next();
    while (next.done !== true) {
      batch.push(next.value);
      if (batch.length === limit) break;
      next = entries.next();
    }
    this.#maps.policy.map.deleteBatch(encodeKeys(generation, batch), batch.length);
    if (next.done !== true) return;
    this.requests.sweep(this.#generation);
    this.#retired = undefined;
    void this.#retiring?.stop();
  }

  /** Deletes all entries that do not belong to the generation in force. */
  #deleteOtherGenerations(): void {
    const { map } = this.#maps.policy;
    const stale = [...map.keys()].filter((key) => decodePolicyKey(key).generation !== this.#generation);
    map.deleteBatch(Buffer.concat(stale), stale.length);
    this.requests.sweep(this.#generation);
  }
}
