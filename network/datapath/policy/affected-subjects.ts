/**
 * Saves subjects.ts from resolving all subjects for each change, of which a host can have thousands. For example, when
 * a container with new labels starts, only the subjects whose rules name it need new entries.
 *
 * This is only a shortcut: "all subjects" is always a correct answer. It is the answer whenever the entries in force
 * may not be those of the last rules, because a change has failed or a network has changed (network-facts.ts).
 */
import { isEndpointIdentity, isMeshIdentity } from '../../../base/identity/index.ts';
import { differsBetween, EndpointIndex, rulesNaming } from '../../../policy/index.ts';
import type { CompiledPolicy, Peer, PeerIndex } from '../../../policy/index.ts';
import type { NetworkFacts } from './network-facts.ts';

/** Checking this many rules for a peer takes about as long as resolving one subject. */
const RULES_PER_SUBJECT = 30;

export class AffectedSubjects {
  readonly #subjects: ReadonlyMap<number, Peer>;
  readonly #byLabel = new EndpointIndex();
  readonly #facts: NetworkFacts;
  /** The rules with which all entries were last replaced; undefined if the maps may have other entries. */
  #replacedWith: CompiledPolicy['rules'] | undefined;

  /** The caller keeps `subjects` up to date, and reports each change of it with `add` or `delete`. */
  constructor(subjects: ReadonlyMap<number, Peer>, facts: NetworkFacts) {
    this.#subjects = subjects;
    this.#facts = facts;
  }

  add(subject: Peer): void {
    this.#byLabel.add(subject);
  }

  delete(subject: Peer): void {
    this.#byLabel.delete(subject);
  }

  /** Notes that the entries of all subjects are those of this policy. */
  noteReplaced({ rules }: CompiledPolicy): void {
    this.#replacedWith = rules;
  }

  /** Turns the shortcuts off until the next `noteReplaced`. */
  invalidate(): void {
    this.#replacedWith = undefined;
  }

  /**
   * Returns the subjects whose entries the new rules do not change. Subjects in the request map are never among them,
   * because the sets of L7 rules of all subjects get their numbers together (renumber.ts).
   */
  unchangedBy({ rules }: CompiledPolicy, requestMap: { hasSubject(id: number): boolean }): Set<number> {
    if (this.#replacedWith === undefined || !this.#facts.areCurrent()) return new Set();
    const differs = differsBetween(this.#replacedWith, rules);
    const unchanged = [...this.#subjects.values()].filter(
      (subject) => !requestMap.hasSubject(subject.id) && !differs(subject),
    );
    return new Set(unchanged.map(({ id }) => id));
  }

  /** Returns the subjects that may need entries for new peers. For one identity, these are usually few. */
  byNewPeers(policy: CompiledPolicy, peers: readonly Peer[] | PeerIndex): Peer[] {
    const areEntriesCurrent = this.#replacedWith !== undefined && this.#facts.areCurrent();
    const isFilteringFaster =
      areEntriesCurrent && policy.rules.length <= RULES_PER_SUBJECT * this.#subjects.size;
    const rules = isFilteringFaster && Array.isArray(peers) ? rulesFor(policy, peers) : undefined;
    if (rules === undefined) return [...this.#subjects.values()];
    const selected = rules.flatMap(({ subject }) => this.#byLabel.matching(subject));
    return [...new Set(selected.flatMap(({ id }) => this.#subjects.get(id) ?? []))];
  }
}

/** Returns the rules that can give their subjects entries for these peers; undefined if any subject may get some. */
function rulesFor(policy: CompiledPolicy, peers: readonly Peer[]): CompiledPolicy['rules'] | undefined {
  const [peer] = peers.length === 1 ? peers : [];
  const isOfCluster = peer !== undefined && isEndpointIdentity(peer.id) && !isMeshIdentity(peer.id);
  return isOfCluster ? rulesNaming(policy.rules, peer) : undefined;
}
