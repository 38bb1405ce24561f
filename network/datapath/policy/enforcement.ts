/**
 * Enforces the policy: compiles rules for the identities on this host and writes the entries to the policy map and
 * the ipcache. It updates both maps in an order that prevents packets from matching a rule whose peers are not in the
 * ipcache yet.
 */
import { Listeners } from '../../../base/core/index.ts';
import { type CidrIdentities, type CidrIdentity, isMeshIdentity } from '../../../base/identity/index.ts';
import {
  allowsDns,
  compacted,
  compile,
  isDeclared,
  PEER_DNS,
  PeerIndex,
  withCidrs,
  withCluster,
  withoutRules,
  withRules,
} from '../../../policy/index.ts';
import type { CompiledPolicy, EndpointIndex, Peer, PolicyContext, Rule } from '../../../policy/index.ts';
import type { HostSubject } from './host-subject.ts';
import type { Ipcache } from './ipcache.ts';
import { NamedAddresses, type NamedPeers } from './named-addresses.ts';
import { type PolicyMap, PolicyTooLargeError } from './map.ts';
import type { RequestSets } from './request-map.ts';
import { type Enforced, Subjects } from './subjects.ts';

/**
 * Maximum number of rules of removed containers that stay in the policy, because removing them rewrites the whole
 * policy.
 */
const MAX_RETIRED = 100;

export interface EnforcementOptions {
  policyMap: PolicyMap;
  ipcache: Ipcache;
  cidrs: CidrIdentities;
  context: PolicyContext;
  /** Returns the rules that containers with these labels, and their networks, declare. Default: none. */
  declaredRules?: (labels: readonly string[]) => Rule[];
}

export class Enforcement {
  /** Called when rules that a container declares were added to `rules`. */
  readonly onDeclared = new Listeners();
  /** Called after `apply`. */
  readonly onApplied = new Listeners();
  /** Called with the labels of a new identity of this cluster, before it is added. A listener may change the rules. */
  readonly onIdentity = new Listeners<[labels: readonly string[]]>();
  /** Called if the policy map has no space for an identity or for `commit`. A listener returns whether it has made some. */
  readonly onFull = new Listeners<[added: Peer | undefined], boolean>();
  /** Called after an identity of another cluster has had to give way. `addPeer` accepts it again when there is space. */
  readonly onMeshDisplaced = new Listeners<[identity: number]>();
  readonly #options: EnforcementOptions;
  readonly #subjects: Subjects;
  /** The `onDisplaced` of each identity of other hosts. */
  readonly #onDisplaced = new Map<number, () => void>();
  readonly #named: NamedAddresses;
  /** The imported rules, followed by those of Kubernetes and those that the identities on this host declare. */
  #compiled: CompiledPolicy;
  #ofKubernetes: readonly Rule[] = [];
  /** Address ranges with identities. Outside of an update these are the ranges of the policy in force. */
  #ranges: CidrIdentity[];
  /** While restoring, the policy of the earlier process stays in force unchanged. */
  #isRestoring = true;

  constructor(options: EnforcementOptions) {
    this.#options = options;
    this.#subjects = new Subjects(options.policyMap, options.context, (identity) => {
      this.#displace(identity);
      this.onMeshDisplaced.emit(identity);
    });
    this.#compiled = compile([], options.context.cluster?.());
    this.#ranges = options.cidrs.list();
    this.#named = new NamedAddresses(options.ipcache, options.cidrs);
  }

  get compiled(): CompiledPolicy {
    return this.#compiled;
  }

  get context(): PolicyContext {
    return this.#options.context;
  }

  /** The sets of rules on requests. */
  get requests(): RequestSets {
    return this.#options.policyMap.requests;
  }

  /** All rules in the order of their numbers. */
  get rules(): Rule[] {
    return this.#compiled.rules.map(({ rule }) => rule);
  }

  /** The rules that containers on this host and their networks declare. */
  get declared(): Rule[] {
    return [...new Set(this.#subjects.list().flatMap(({ labels }) => this.#declaredBy(labels)))];
  }

  /** The rules from the API server of Kubernetes. */
  get ofKubernetes(): readonly Rule[] {
    return this.#ofKubernetes;
  }

  /** The identities of containers on this host, and those on all hosts. */
  get identities(): { local: Peer[]; all: EndpointIndex } {
    return { local: this.#subjects.list(), all: this.#subjects.endpoints };
  }

  /** Address ranges with identities. */
  get ranges(): readonly CidrIdentity[] {
    return this.#ranges;
  }

  /** Whether the agent handles the DNS queries of an identity: it has secrets, or rules with DNS names. */
  hasNames(identity: number): boolean {
    return this.#options.policyMap.hasPeer(identity, PEER_DNS);
  }

  /** Whether an identity may send DNS queries for all names to external servers. */
  allowsDns(identity: number): boolean {
    return allowsDns((peers) => this.#options.policyMap.entriesFor(identity, peers));
  }

  /** Returns in which directions policy is enforced for an identity. */
  enforced(identity: number): Enforced {
    return this.#subjects.enforced(identity);
  }

  /** Whether the user's rules deny any egress of an identity. */
  isRestricted(identity: number): boolean {
    return this.#subjects.isRestricted(identity);
  }

  /**
   * Puts `rules` into force atomically. If this throws, the old policy stays in force. Throws UserError
   * POLICY_TOO_LARGE if the policy map has no space for it.
   */
  apply(rules: readonly Rule[]): void {
    const compiled = this.#compile(rules);
    if (this.#isRestoring) this.#compiled = compiled;
    else this.#subjects.change(() => this.#enforce(compiled));
    this.onApplied.emit();
  }

  /** Follows a change of the rules that labels stand for, such as the names of a secret. Throws as `apply`. */
  redeclare(): void {
    if (this.#undeclared(this.declared).length === 0) return;
    this.apply(this.rules.filter((rule) => !isDeclared(rule) && !rule.isOfKubernetes));
    this.onDeclared.emit();
  }

  /**
   * Replaces the rules from the API server of Kubernetes, which have `isOfKubernetes`. Throws as `apply`. The other rules
   * keep their numbers, by which earlier flows refer to them, until many are retired.
   */
  setKubernetes(rules: readonly Rule[]): void {
    const used = new Set(rules);
    const kept = withoutRules(this.#compiled, (rule) => !rule.isOfKubernetes || used.has(rule));
    const compiled = compacted(withRules(kept, this.#undeclared(rules)), this.#isRestoring ? 0 : MAX_RETIRED);
    if (this.#isRestoring) this.#compiled = compiled;
    else this.#subjects.change(() => this.#enforce(compiled));
    this.#ofKubernetes = rules;
    if (this.#isRestoring) return;
    this.onDeclared.emit();
    this.onApplied.emit();
  }

  /** Throws UserError POLICY_TOO_LARGE if the policy map has no space for `rules`. Changes nothing. */
  check(rules: readonly Rule[]): void {
    const compiled = this.#compile(rules);
    const peers = this.#peers(compiled.cidrs.map((cidr, index) => ({ id: -1 - index, cidr })));
    this.#subjects.check(compiled, peers);
  }

  /** Ends restoring: puts the applied policy and all added identities into force at once. */
  commit(): void {
    this.#changeWithSpace(undefined, () => {
      this.#enforce(withRules(this.#compiled, this.#undeclared(this.declared)));
      this.#isRestoring = false;
    });
  }

  /**
   * Adds an identity, as a subject of policy and as a peer of all others. In force when this returns. Idempotent.
   * Throws UserError POLICY_TOO_LARGE without adding it.
   */
  addIdentity(identity: number, labels: readonly string[]): void {
    if (this.#subjects.has(identity)) return;
    const added: Peer = { id: identity, labels };
    if (this.#subjects.isAmbiguous(added)) this.#displace(identity);
    this.onIdentity.emit(labels);
    if (this.#isRestoring) return this.#subjects.add(added);
    this.#changeWithSpace(added, () => {
      try {
        this.#declare(this.#undeclared(this.#declaredBy(labels)));
        this.#subjects.addPeers(this.#compiled, [added]);
        this.#subjects.add(added);
        this.#subjects.addPeers(this.#compiled, this.#peers(), { subjects: [added] });
      } catch (error) {
        this.#remove(identity);
        throw error;
      }
    });
  }

  /**
   * Adds an identity of other hosts, as a peer of all identities of this host. In force when this returns. Idempotent.
   * Throws UserError POLICY_TOO_LARGE without adding it, and an error if containers with other labels have the number. If a
   * container of this host gets it later with other labels, `onDisplaced` has to disconnect those of other hosts. It is also
   * called if this cluster needs the space of another one's identity.
   */
  addPeer(identity: number, labels: readonly string[], onDisplaced = (): void => {}): void {
    const added: Peer = { id: identity, labels };
    if (this.#subjects.isAmbiguous(added))
      throw new Error(`containers with other labels have identity ${identity}`);
    if (this.#subjects.isRemote(identity)) return;
    if (!isMeshIdentity(identity)) this.onIdentity.emit(labels);
    const add = (): void => {
      this.#subjects.addRemote(added);
      this.#onDisplaced.set(identity, onDisplaced);
    };
    if (this.#isRestoring || this.#subjects.has(identity)) return add();
    this.#changeWithSpace(added, () => {
      try {
        add();
        if (isMeshIdentity(identity)) this.#subjects.addMeshPeer(this.#compiled, added);
        else this.#subjects.addPeers(this.#compiled, [added]);
      } catch (error) {
        this.removePeer(identity);
        throw error;
      }
    });
  }

  /** Removes an identity of other hosts. Its entries stay if this host has it too. */
  removePeer(identity: number): void {
    if (this.#onDisplaced.delete(identity))
      this.#subjects.change(() => this.#subjects.deleteRemote(identity));
  }

  /** Removes an identity that has no endpoints any more. It stays a peer if other hosts have it. */
  removeIdentity(identity: number): void {
    if (this.#subjects.has(identity)) this.#subjects.change(() => this.#remove(identity));
  }

  /**
   * Allows the addresses to which a DNS name has resolved where rules contain this name. In force when this returns.
   * Throws UserError POLICY_TOO_LARGE or MapFullError.
   */
  addNames(name: string, addresses: readonly string[]): void {
    const added = this.#named.add(name, addresses);
    if (this.#isRestoring) return;
    try {
      const planned = this.#named.planName(this.#compiled, name, added);
      this.#options.ipcache.requireSpaceForNamed(planned.keys());
      this.#subjects.change(() => this.#addNamed(planned));
      this.#named.extend(planned);
    } catch (error) {
      for (const address of added) this.#named.remove(name, address); // so that the next answer allows them
      throw error;
    }
  }

  /** Removes addresses of DNS names. An address that has other names stays allowed without a gap. Idempotent. */
  removeNames(removed: readonly { name: string; address: string }[]): void {
    for (const { name, address } of removed) this.#named.remove(name, address);
    this.#subjects.change(() => this.#assignNames());
  }

  /** Returns the labels of an identity that stands for addresses of DNS names. */
  labelsOfNamed(identity: number): readonly string[] | undefined {
    return this.#named.peers.get(identity)?.labels;
  }

  /** Returns the first DNS names that have resolved to an address, ten at most. */
  namesOf(address: string): readonly string[] {
    return this.#named.namesOf(address);
  }

  /** Computes all entries again, for example after a change of network groups or of the cluster's name. */
  refresh(): void {
    const compiled = withCluster(this.#compiled, this.context.cluster?.());
    if (!this.#isRestoring) this.#subjects.change(() => this.#replace(compiled));
    this.#compiled = compiled;
    if (!this.#isRestoring) this.onDeclared.emit(); // the generation is new
  }

  /** Turns the rules for this host on or off, also for open connections. Throws as `apply`. */
  setHost(host: HostSubject | undefined): void {
    const before = this.#subjects.host;
    this.#subjects.host = host;
    try {
      this.refresh();
    } catch (error) {
      this.#subjects.host = before;
      throw error;
    }
  }

  /** Repeats a change, which must undo itself if it fails, as long as `onFull` makes space for it. */
  #changeWithSpace(added: Peer | undefined, run: () => void): void {
    try {
      this.#subjects.change(run);
    } catch (error) {
      if (!(error instanceof PolicyTooLargeError) || !this.onFull.emit(added).includes(true)) throw error;
      this.#changeWithSpace(added, run);
    }
  }

  #displace(identity: number): void {
    this.#onDisplaced.get(identity)?.();
    this.removePeer(identity);
  }

  #compile(imported: readonly Rule[]): CompiledPolicy {
    return compile([...imported, ...this.#ofKubernetes, ...this.declared], this.context.cluster?.());
  }

  #remove(identity: number): void {
    this.#subjects.delete(identity);
    this.#retire();
  }

  #declaredBy(labels: readonly string[]): Rule[] {
    return this.#options.declaredRules?.(labels) ?? [];
  }

  /** Returns those of `rules` that are not in force yet. */
  #undeclared(rules: readonly Rule[]): Rule[] {
    const known = new Set(this.#compiled.rules.flatMap(({ rule, isRetired }) => (isRetired ? [] : rule)));
    return rules.filter((rule) => !known.has(rule));
  }

  /** Adds rules that select no endpoint yet, so only address ranges have to be written. */
  #declare(rules: readonly Rule[]): void {
    if (rules.length === 0) return;
    this.#compiled = withRules(this.#compiled, rules);
    this.#addRanges(this.#compiled.cidrs);
    this.#assignNames();
    this.onDeclared.emit();
  }

  /** Assigns addresses of DNS names to the peers that they belong to since rules or names have changed. */
  #assignNames(): void {
    const planned = this.#named.plan(this.#compiled);
    this.#addNamed(planned);
    this.#options.policyMap.remove(this.#named.apply(planned));
  }

  /** Writes the policy entries of peers that addresses of DNS names get soon. */
  #addNamed(planned: NamedPeers): void {
    const added = new Map([...planned.values()].map((peer) => [peer.id, peer]));
    for (const id of this.#named.peers.keys()) added.delete(id);
    if (added.size === 0) return;
    this.#subjects.addPeers(this.#compiled, [...added.values()], {
      formerPeers: this.#named.formerPeers(planned),
    });
  }

  /**
   * Removes the rules that are not declared any more. Their numbers and address ranges stay until the next revision, or
   * until there are many of them.
   */
  #retire(): void {
    const used = new Set(this.declared);
    const isUsed = (rule: Rule): boolean => !isDeclared(rule) || used.has(rule);
    if (this.#compiled.rules.every(({ rule, isRetired }) => isRetired === true || isUsed(rule))) return;
    this.#compiled = withoutRules(this.#compiled, isUsed);
    const active = this.#compiled.rules.filter(({ isRetired }) => isRetired !== true);
    if (this.#isRestoring || this.#compiled.rules.length - active.length < MAX_RETIRED) return;
    try {
      this.#enforce(
        compile(
          active.map(({ rule }) => rule),
          this.#compiled.cluster,
        ),
      );
      this.onDeclared.emit();
    } catch (error) {
      if (!(error instanceof PolicyTooLargeError)) throw error; // tried again when the next rule is removed
    }
  }

  /**
   * Replaces the policy. While the ipcache changes, both the old and the new policy have entries for the address
   * ranges of both.
   */
  #enforce(compiled: CompiledPolicy): void {
    const before = this.#ranges.map(({ cidr }) => cidr);
    const named = this.#named.plan(compiled);
    try {
      this.#addRanges(compiled.cidrs);
      this.#replace(compiled, named);
    } catch (error) {
      this.#removeOtherRanges(before);
      throw error;
    }
    this.#compiled = compiled;
    this.#options.policyMap.remove(this.#named.apply(named));
    this.#removeOtherRanges(compiled.cidrs);
  }

  /** Adds identities for address ranges: first to the policy in force, then to the ipcache. */
  #addRanges(cidrs: readonly string[]): void {
    const { ipcache, cidrs: identities } = this.#options;
    const known = new Set(this.#ranges.map(({ cidr }) => cidr));
    if (cidrs.every((cidr) => known.has(cidr))) return;
    this.#ranges = identities.replace([...known, ...cidrs]);
    const added = this.#ranges.filter(({ cidr }) => !known.has(cidr));
    if (!this.#isRestoring) this.#subjects.addPeers(this.#withCidrs(this.#compiled), added);
    ipcache.update({ policy: this.#ranges });
  }

  /** Removes the identities of all other address ranges: first from the ipcache, then from the policy. */
  #removeOtherRanges(cidrs: readonly string[]): void {
    const { ipcache, cidrs: identities, policyMap } = this.#options;
    const kept = new Set(cidrs);
    const gone = this.#ranges.filter(({ cidr }) => !kept.has(cidr));
    if (gone.length === 0) return;
    this.#ranges = identities.replace(cidrs);
    ipcache.update({ policy: this.#ranges });
    policyMap.remove(gone.map(({ id }) => id));
  }

  /** `planned` are peers that addresses get after this. */
  #replace(policy: CompiledPolicy, planned: NamedPeers = new Map()): void {
    const peers = this.#peers(this.#ranges, [...planned.values()]);
    this.#subjects.replace(this.#withCidrs(policy), peers, this.#named.formerPeers(planned));
  }

  #withCidrs(policy: CompiledPolicy): CompiledPolicy {
    return withCidrs(
      policy,
      this.#ranges.map(({ cidr }) => cidr),
    );
  }

  /** `planned` are peers that addresses of DNS names get soon. */
  #peers(
    ranges: readonly Pick<CidrIdentity, 'cidr' | 'id'>[] = this.#ranges,
    planned: readonly Peer[] = [],
  ): PeerIndex {
    const named = new Map([...this.#named.peers.values(), ...planned].map((peer) => [peer.id, peer]));
    const cidrIds = new Map(ranges.map(({ cidr, id }) => [cidr, id]));
    return new PeerIndex(this.#subjects.endpoints, cidrIds, [...named.values()]);
  }
}
