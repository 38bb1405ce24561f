/** The identities of containers, and their entries in the policy map and the request map. */
import { isDeepStrictEqual } from 'node:util';
import { isEndpointIdentity, isCidrIdentity, RESERVED } from '../../../base/identity/index.ts';
import {
  EndpointIndex,
  PEER_NETWORK,
  type PeerIndex,
  resolveHost,
  resolver,
  shareOpenNetwork,
} from '../../../policy/index.ts';
import type { CompiledPolicy, Peer, PolicyContext, PolicyEntry, Resolution } from '../../../policy/index.ts';
import { hostSubjectFlags, type HostSubject } from './host-subject.ts';
import type { PolicyMap } from './map.ts';
import { displacedBy, countMeshEntries, type PeerTable, requireMeshRoom } from './mesh-room.ts';
import type { FormerPeers } from './renumber.ts';

const SHARED = { sharesFilters: true };

export interface Enforced {
  ingress: boolean;
  egress: boolean;
}

type Entries = Pick<Resolution, 'entries' | 'requests'>;

export class Subjects {
  /** All identities of containers, also of other hosts. It is updated with each change, because there may be thousands. */
  readonly endpoints = new EndpointIndex();
  /** Undefined while the host firewall is off. A change takes effect with the next `replace`. */
  host: HostSubject | undefined;
  readonly #policyMap: PolicyMap;
  readonly #context: PolicyContext;
  /** Identities of containers on this host. */
  readonly #local = new Map<number, Peer>();
  /** Identities of containers on other hosts. They may be local too; `endpoints` has each of them once. */
  readonly #remote = new Set<number>();
  readonly #enforced = new Map<number, Enforced>();
  readonly #restricted = new Set<number>();

  readonly #displace: (identity: number) => void;

  /** `displace` has to disconnect and remove an identity of another cluster, whose space this one needs. */
  constructor(policyMap: PolicyMap, context: PolicyContext, displace: (identity: number) => void) {
    this.#displace = displace;
    this.#policyMap = policyMap;
    this.#context = context;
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

  isRestricted(identity: number): boolean {
    return this.#restricted.has(identity);
  }

  isRemote(identity: number): boolean {
    return this.#remote.has(identity);
  }

  /** Whether containers with other labels have the number. */
  isAmbiguous({ id, labels }: Peer): boolean {
    return !isDeepStrictEqual(this.endpoints.get(id)?.labels ?? labels, labels);
  }

  /** Adds a subject without entries. */
  add(subject: Peer): void {
    this.#local.set(subject.id, subject);
    if (!this.#remote.has(subject.id)) this.endpoints.add(subject);
  }

  /** Adds an identity of other hosts without entries. */
  addRemote(peer: Peer): void {
    this.#remote.add(peer.id);
    if (!this.#local.has(peer.id)) this.endpoints.add(peer);
  }

  /** Removes a subject with its entries, and those that have it as a peer unless other hosts have it. */
  delete(identity: number): void {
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
    const resolutions = this.list().map(resolver(policy, peers, this.#snapshot(), SHARED));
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

  /** Replaces the entries of all subjects. */
  replace(policy: CompiledPolicy, peers: PeerIndex, formerPeers: FormerPeers): void {
    const resolveOne = resolver(policy, peers, this.#snapshot(), SHARED);
    const planned = new Map(this.list().map((subject) => [subject.id, resolveOne(subject)]));
    const ofHost = this.#hostEntries(policy, peers);
    const subjects = this.#withRoom(planned, ofHost ?? [], { areAdded: false });
    const outside = new Set([...peers.cidrIds.values(), ...peers.named.map(({ id }) => id)]);
    const hasPeer = (peer: number): boolean => {
      if (isCidrIdentity(peer)) return outside.has(peer);
      return peer === PEER_NETWORK || !isEndpointIdentity(peer) || this.endpoints.get(peer) !== undefined;
    };
    const desired = new Map([...subjects].map(([id, { entries }]) => [id, entries]));
    if (ofHost !== undefined) desired.set(RESERVED.host, ofHost);
    this.#policyMap.replace(
      desired,
      { subjects, hasPeer, formerPeers },
      ofHost && this.host && hostSubjectFlags(this.host),
    );
    for (const [id, resolution] of subjects) this.#note(id, resolution);
  }

  /** Adds the entries of subjects for new peers. Default: of all subjects and the host. */
  addPeers(
    policy: CompiledPolicy,
    peers: readonly Peer[] | PeerIndex,
    { subjects, formerPeers }: { subjects?: readonly Peer[]; formerPeers?: FormerPeers } = {},
  ): void {
    const hasHost = subjects === undefined && this.#policyMap.hasSubject(RESERVED.host);
    const ofHost = (hasHost ? (this.#hostEntries(policy, peers) ?? []) : []).filter(
      ({ peer }) => !this.#policyMap.hasPeer(RESERVED.host, peer),
    );
    this.#add(
      this.#withRoom(this.#missing(policy, peers, subjects), ofHost, { areAdded: true }),
      formerPeers,
    );
    if (hasHost) this.#policyMap.add(RESERVED.host, ofHost);
  }

  /** Adds the entries for an identity of another cluster. Throws UserError POLICY_TOO_LARGE beyond their share. */
  addMeshPeer(policy: CompiledPolicy, peer: Peer): void {
    const missing = this.#missing(policy, [peer]);
    const { entries, requests } = joined(missing);
    requireMeshRoom('policy map', this.#policyMap, entries);
    requireMeshRoom('request map', this.#policyMap.requests, requests);
    this.#add(missing);
  }

  /** Returns the entries that the maps do not have yet. */
  #missing(
    policy: CompiledPolicy,
    peers: readonly Peer[] | PeerIndex,
    subjects: readonly Peer[] = this.list(),
  ): Map<number, Resolution> {
    const resolveOne = resolver(policy, peers, this.#snapshot(), SHARED);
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
      this.#note(subject, resolution);
    }
  }

  /** Displaces identities of other clusters if the entries fit only without them, and returns the remaining entries. */
  #withRoom(
    planned: Map<number, Resolution>,
    ofHost: readonly PolicyEntry[],
    { areAdded }: { areAdded: boolean },
  ): Map<number, Resolution> {
    const { ofMesh } = this.endpoints;
    if (ofMesh.size === 0) return planned;
    const displacedIn = (table: PeerTable, next: readonly { peer: number }[]): number[] => {
      if (next.length + (areAdded ? table.size : 0) <= table.capacity) return [];
      return displacedBy([...(areAdded ? table.entries() : []), ...next], table.capacity, ofMesh);
    };
    const { entries, requests } = joined(planned);
    const displaced = new Set([
      ...displacedIn(this.#policyMap, [...entries, ...ofHost]),
      ...displacedIn(this.#policyMap.requests, requests),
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

  /** Runs a change, then tells the listeners of the request sets about it, also if it fails halfway. */
  change(run: () => void): void {
    try {
      run();
    } finally {
      const context = this.#snapshot();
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

  #note(identity: number, { ingressEnforced, egressEnforced, egressRestricted }: Resolution): void {
    if (egressRestricted) this.#restricted.add(identity);
    else this.#restricted.delete(identity);
    this.#enforced.set(identity, { ingress: ingressEnforced, egress: egressEnforced });
  }

  /** Returns the context with cached network groups, so that they do not change during a computation. */
  #snapshot(): PolicyContext {
    const context = this.#context;
    const groups = new Map<string, number>();
    const groupOf = (network: string): number => {
      let group = groups.get(network);
      if (group === undefined) groups.set(network, (group = context.groupOf(network)));
      return group;
    };
    return { ...context, groupOf };
  }
}

function joined(bySubject: ReadonlyMap<number, Entries>): Entries {
  const all = [...bySubject.values()];
  return {
    entries: all.flatMap(({ entries }) => entries),
    requests: all.flatMap(({ requests }) => requests),
  };
}
