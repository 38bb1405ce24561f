/** The identities of containers, and their entries in the policy map and the request map. */
import { isDeepStrictEqual } from 'node:util';
import { isEndpointIdentity, isCidrIdentity, RESERVED } from '../../identity/index.ts';
import {
  EndpointIndex,
  PEER_NETWORK,
  type PeerIndex,
  resolveHost,
  resolver,
  shareOpenNetwork,
} from '../../policy/index.ts';
import type { CompiledPolicy, Peer, PolicyContext, PolicyEntry, Resolution } from '../../policy/index.ts';
import { hostFlagsOf, type HostSubject } from './host-subject.ts';
import type { PolicyMap } from './map.ts';
import type { NextPolicy } from './renumber.ts';

const SHARED = { sharesFilters: true };

export interface Enforced {
  ingress: boolean;
  egress: boolean;
}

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

  constructor(policyMap: PolicyMap, context: PolicyContext) {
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

  /** Throws UserError POLICY_TOO_LARGE if the maps have no space for a policy. */
  check(policy: CompiledPolicy, peers: PeerIndex): void {
    const resolutions = this.list().map(resolver(policy, peers, this.#snapshot(), SHARED));
    this.#policyMap.requireSpace(
      resolutions.reduce(
        (sum, { entries }) => sum + entries.length,
        this.#hostEntries(policy, peers)?.length ?? 0,
      ),
    );
    this.#policyMap.requests.requireSpace(
      resolutions.reduce((sum, { requests }) => sum + requests.length, 0),
    );
  }

  /** Replaces the entries of all subjects. */
  replace(
    policy: CompiledPolicy,
    peers: PeerIndex,
    formerPeers: NonNullable<NextPolicy['formerPeers']>,
  ): void {
    const resolveOne = resolver(policy, peers, this.#snapshot(), SHARED);
    const subjects = new Map(this.list().map((subject) => [subject.id, resolveOne(subject)]));
    const outside = new Set([...peers.cidrIds.values(), ...peers.named.map(({ id }) => id)]);
    const hasPeer = (peer: number): boolean => {
      if (isCidrIdentity(peer)) return outside.has(peer);
      return peer === PEER_NETWORK || !isEndpointIdentity(peer) || this.endpoints.get(peer) !== undefined;
    };
    const desired = new Map([...subjects].map(([id, { entries }]) => [id, entries]));
    const ofHost = this.#hostEntries(policy, peers);
    if (ofHost !== undefined) desired.set(RESERVED.host, ofHost);
    this.#policyMap.replace(
      desired,
      { subjects, hasPeer, formerPeers },
      ofHost && this.host && hostFlagsOf(this.host),
    );
    for (const [id, resolution] of subjects) this.#note(id, resolution);
  }

  /** Adds the entries of subjects for new peers. Default: of all subjects and the host. */
  addPeers(policy: CompiledPolicy, peers: readonly Peer[] | PeerIndex, subjects?: readonly Peer[]): void {
    const resolveOne = resolver(policy, peers, this.#snapshot(), SHARED);
    for (const subject of subjects ?? this.list()) {
      const resolution = resolveOne(subject);
      this.#policyMap.add(subject.id, resolution.entries, resolution.requests);
      this.#note(subject.id, resolution);
    }
    if (subjects === undefined && this.#policyMap.hasSubject(RESERVED.host))
      this.#policyMap.add(RESERVED.host, this.#hostEntries(policy, peers) ?? []);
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
