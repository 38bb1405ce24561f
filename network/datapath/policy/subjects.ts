/**
 * Computes from the rules which entries the containers of this host need in the kernel, and writes them to the policy
 * map (which allows or denies connections) and the request map (which names their L7 rules). enforcement.ts decides
 * when that happens.
 *
 * The maps know containers by identity. An identity with containers on this host is a subject, and has entries for its
 * peers, also those of other hosts, address ranges and DNS names. To "resolve" a subject means to compute its entries.
 *
 * Resolving all subjects for each change would be correct, but slow. affected-subjects.ts says which can be left out.
 * If a map is full, identities of other clusters make room (mesh-room.ts).
 */
import { isDeepStrictEqual } from 'node:util';
import {
  isEndpointIdentity,
  isCidrIdentity,
  isNamedIdentity,
  RESERVED,
} from '../../../base/identity/index.ts';
import {
  EndpointIndex,
  PEER_NETWORK,
  type PeerIndex,
  resolveHost,
  resolver,
  shareOpenNetwork,
} from '../../../policy/index.ts';
import type { CompiledPolicy, Peer, PolicyContext, PolicyEntry, Resolution } from '../../../policy/index.ts';
import { AffectedSubjects } from './affected-subjects.ts';
import { hostSubjectFlags, type HostSubject } from './host-subject.ts';
import type { PolicyMap } from './map.ts';
import { countMeshEntries, displacedIn, requireMeshRoom } from './mesh-room.ts';
import { NetworkFacts } from './network-facts.ts';
import type { FormerPeers } from './renumber.ts';

const RESOLVER_OPTIONS = { sharesFilters: true };

/** The directions in which an identity has default deny. */
export interface Enforced {
  ingress: boolean;
  egress: boolean;
}

type Entries = Pick<Resolution, 'entries' | 'requests'>;

export class Subjects {
  /**
   * All identities of containers, also of other hosts. It is updated with each change, because there may be thousands.
   */
  readonly endpoints = new EndpointIndex();
  /**
   * The host as a subject of policy, or undefined while the host firewall is off. A change takes effect with the next
   * `replace`.
   */
  host: HostSubject | undefined;
  readonly #policyMap: PolicyMap;
  readonly #facts: NetworkFacts;
  readonly #affected: AffectedSubjects;
  /** Identities of containers on this host. */
  readonly #local = new Map<number, Peer>();
  /** Identities of containers on other hosts. They may be local too; `endpoints` has each of them once. */
  readonly #remote = new Set<number>();
  readonly #enforced = new Map<number, Enforced>();
  /** The subjects whose egress the user's rules restrict in any way. */
  readonly #restricted = new Set<number>();

  readonly #displace: (identity: number) => void;

  /**
   * `displace` must disconnect and remove an identity of another cluster. It is called when this cluster needs the
   * space that the entries for that identity take.
   */
  constructor(policyMap: PolicyMap, context: PolicyContext, displace: (identity: number) => void) {
    this.#displace = displace;
    this.#policyMap = policyMap;
    this.#facts = new NetworkFacts(context);
    this.#affected = new AffectedSubjects(this.#local, this.#facts);
  }

  list(): Peer[] {
    return [...this.#local.values()];
  }

  has(identity: number): boolean {
    return this.#local.has(identity);
  }

  enforced(identity: number): Enforced {
    return this.#enforced.get(identity) ?? { ingress: false, egress: false };
  }

  restricted(): number[] {
    return [...this.#restricted];
  }

  isRemote(identity: number): boolean {
    return this.#remote.has(identity);
  }

  /** Whether containers with other labels already have this identity number. */
  isAmbiguous({ id, labels }: Peer): boolean {
    return !isDeepStrictEqual(this.endpoints.get(id)?.labels ?? labels, labels);
  }

  /** Adds a subject without entries. */
  add(subject: Peer): void {
    this.#local.set(subject.id, subject);
    this.#affected.add(subject);
    if (!this.#remote.has(subject.id)) this.endpoints.add(subject);
  }

  /** Adds an identity of other hosts without entries. */
  addRemote(peer: Peer): void {
    this.#remote.add(peer.id);
    if (!this.#local.has(peer.id)) this.endpoints.add(peer);
  }

  /**
   * Removes a subject with its entries. The entries that have it as their peer are removed too, unless other hosts
   * still have containers with this identity.
   */
  delete(identity: number): void {
    const subject = this.#local.get(identity);
    if (subject !== undefined) this.#affected.delete(subject);
    this.#local.delete(identity);
    this.#enforced.delete(identity);
    this.#restricted.delete(identity);
    if (this.#remote.has(identity)) this.#policyMap.remove([identity], []);
    else this.#forget(identity);
  }

  /** Removes an identity of other hosts, with its entries unless this host has it. */
  deleteRemote(identity: number): void {
    this.#remote.delete(identity);
    if (!this.#local.has(identity)) this.#forget(identity);
  }

  /** Throws UserError POLICY_TOO_LARGE if the maps have no space for a policy, even without other clusters. */
  check(policy: CompiledPolicy, peers: PeerIndex): void {
    const resolutions = this.list().map(resolver(policy, peers, this.#facts.snapshot(), RESOLVER_OPTIONS));
    this.#policyMap.requireSpace(
      resolutions.reduce(
        (sum, { entries }) => sum + entries.length - countMeshEntries(entries),
        this.#hostEntries(policy, peers)?.length ?? 0,
      ),
    );
    this.#policyMap.requests.requireSpace(
      resolutions.reduce((sum, { requests }) => sum + requests.length - countMeshEntries(requests), 0),
    );
  }

  /**
   * Replaces the entries of all subjects atomically. With `isPartial`, it resolves only the subjects whose entries can
   * differ from those in force. `formerPeers` must then name all peers that have no entries yet.
   */
  replace(policy: CompiledPolicy, peers: PeerIndex, formerPeers: FormerPeers, isPartial = false): void {
    const { requests } = this.#policyMap;
    const kept =
      isPartial && formerPeers.size === 0 ? this.#affected.unchangedBy(policy, requests) : new Set<number>();
    this.#affected.invalidate();
    if (kept.size === 0) this.#facts.begin();
    const resolveOne = resolver(policy, peers, this.#facts.snapshot(), RESOLVER_OPTIONS);
    const changed = this.list().filter(({ id }) => !kept.has(id));
    const planned = new Map(changed.map((subject) => [subject.id, resolveOne(subject)]));
    const ofHost = this.#hostEntries(policy, peers);
    // The choice of which identities of other clusters to evict needs all entries, so compute them all.
    if (kept.size > 0 && !this.#fits(kept, planned, ofHost)) return this.replace(policy, peers, formerPeers);
    const subjects = this.#evictMeshIfFull(planned, ofHost ?? [], { areAdded: false });
    const desired = new Map([...subjects].map(([id, { entries }]) => [id, entries]));
    if (ofHost !== undefined) desired.set(RESERVED.host, ofHost);
    this.#policyMap.replace(
      desired,
      { subjects, hasPeer: this.#peerTest(peers), formerPeers },
      ofHost && this.host && hostSubjectFlags(this.host),
      kept,
    );
    for (const [id, resolution] of subjects) this.#noteEnforcement(id, resolution);
    this.#affected.noteReplaced(policy);
  }

  /** Returns a test of whether a peer of an entry still exists. */
  #peerTest({ cidrIds }: PeerIndex): (peer: number) => boolean {
    const external = new Set(cidrIds.values());
    return (peer) => {
      // The addresses of a named peer that is gone may still have connections, which then count as the world's.
      if (isCidrIdentity(peer)) return isNamedIdentity(peer) || external.has(peer);
      return peer === PEER_NETWORK || !isEndpointIdentity(peer) || this.endpoints.get(peer) !== undefined;
    };
  }

  /** Whether the policy map has space for the present entries of `kept`, with the planned ones and the host's. */
  #fits(kept: Set<number>, planned: Map<number, Entries>, ofHost: readonly PolicyEntry[] = []): boolean {
    let size = ofHost.length;
    for (const subject of kept) size += this.#policyMap.sizeOf(subject);
    for (const { entries } of planned.values()) size += entries.length;
    return size <= this.#policyMap.capacity;
  }

  /** Adds the entries of `subjects` for new peers. By default it does so for all subjects and the host. */
  addPeers(
    policy: CompiledPolicy,
    peers: readonly Peer[] | PeerIndex,
    { subjects, formerPeers }: { subjects?: readonly Peer[]; formerPeers?: FormerPeers } = {},
  ): void {
    const hasHost = subjects === undefined && this.#policyMap.hasSubject(RESERVED.host);
    const ofHost = (hasHost ? (this.#hostEntries(policy, peers) ?? []) : []).filter(
      ({ peer }) => !this.#policyMap.hasPeer(RESERVED.host, peer),
    );
    const missing = this.#missingEntries(policy, peers, subjects ?? this.#affected.byNewPeers(policy, peers));
    this.#add(this.#evictMeshIfFull(missing, ofHost, { areAdded: true }), formerPeers);
    if (hasHost) this.#policyMap.add(RESERVED.host, ofHost);
  }

  /**
   * Adds the entries for an identity of another cluster. Throws UserError POLICY_TOO_LARGE if other clusters would
   * exceed their share of a map.
   */
  addMeshPeer(policy: CompiledPolicy, peer: Peer): void {
    const missing = this.#missingEntries(policy, [peer]);
    const { entries, requests } = joined(missing);
    requireMeshRoom('policy map', this.#policyMap, entries);
    requireMeshRoom('request map', this.#policyMap.requests, requests);
    this.#add(missing);
  }

  /** Returns the entries that the maps do not have yet. */
  #missingEntries(
    policy: CompiledPolicy,
    peers: readonly Peer[] | PeerIndex,
    subjects: readonly Peer[] = this.list(),
  ): Map<number, Resolution> {
    const resolveOne = resolver(policy, peers, this.#facts.snapshot(), RESOLVER_OPTIONS);
    const missingOf = (subject: Peer): Resolution => {
      const resolution = resolveOne(subject);
      return {
        ...resolution,
        entries: resolution.entries.filter(({ peer }) => !this.#policyMap.hasPeer(subject.id, peer)),
        requests: resolution.requests.filter(
          ({ peer }) => !this.#policyMap.requests.hasPeer(subject.id, peer),
        ),
      };
    };
    return new Map(subjects.map((subject) => [subject.id, missingOf(subject)]));
  }

  #add(resolutions: ReadonlyMap<number, Resolution>, formerPeers?: FormerPeers): void {
    for (const [subject, resolution] of resolutions) {
      this.#policyMap.add(subject, resolution.entries, resolution.requests, formerPeers);
      this.#noteEnforcement(subject, resolution);
    }
  }

  /**
   * Evicts identities of other clusters if the entries fit only without them, and returns the remaining entries.
   * `areAdded` says whether `planned` comes on top of the entries in force, instead of replacing them.
   */
  #evictMeshIfFull(
    planned: Map<number, Resolution>,
    ofHost: readonly PolicyEntry[],
    { areAdded }: { areAdded: boolean },
  ): Map<number, Resolution> {
    const { ofMesh } = this.endpoints;
    if (ofMesh.size === 0) return planned;
    const { entries, requests } = joined(planned);
    const displaced = new Set([
      ...displacedIn(this.#policyMap, [...entries, ...ofHost], ofMesh, areAdded),
      ...displacedIn(this.#policyMap.requests, requests, ofMesh, areAdded),
    ]);
    if (displaced.size === 0) return planned;
    for (const identity of displaced) this.#displace(identity);
    const isKept = ({ peer }: { peer: number }): boolean => !displaced.has(peer);
    const kept = (each: Resolution): Resolution => ({
      ...each,
      entries: each.entries.filter(isKept),
      requests: each.requests.filter(isKept),
    });
    return new Map([...planned].map(([subject, resolution]) => [subject, kept(resolution)]));
  }

  /**
   * Runs a change, then notifies the listeners for L7 rules, even if the change fails halfway. They learn which rules
   * of a client and a server can meet on one connection, which depends on whether the two share a network.
   */
  change(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.#affected.invalidate();
      throw error;
    } finally {
      const context = this.#facts.snapshot();
      this.#policyMap.requests.announce((...ids) => {
        const [client, server] = ids.map((id) => this.#local.get(id));
        // The labels of an endpoint with the identity init, and so its networks, are not known yet.
        return ids.includes(RESERVED.init) || !client || !server || shareOpenNetwork(client, server, context);
      });
    }
  }

  #hostEntries(policy: CompiledPolicy, peers: readonly Peer[] | PeerIndex): PolicyEntry[] | undefined {
    return this.host && resolveHost(policy, this.host.host, peers);
  }

  #forget(identity: number): void {
    const known = this.endpoints.get(identity);
    if (known !== undefined && isEndpointIdentity(identity)) this.endpoints.delete(known);
    this.#policyMap.remove([identity]);
  }

  #noteEnforcement(
    identity: number,
    { ingressEnforced, egressEnforced, egressRestricted }: Resolution,
  ): void {
    if (egressRestricted) this.#restricted.add(identity);
    else this.#restricted.delete(identity);
    this.#enforced.set(identity, { ingress: ingressEnforced, egress: egressEnforced });
  }
}

function joined(bySubject: ReadonlyMap<number, Entries>): Entries {
  const all = [...bySubject.values()];
  return {
    entries: all.flatMap(({ entries }) => entries),
    requests: all.flatMap(({ requests }) => requests),
  };
}
