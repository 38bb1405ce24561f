/**
 * Remembers the recent versions of the policy, so that a flow can name the rule that decided it. An event from the
 * datapath has only a rule's number and a generation, and the policy may have changed by the time the agent reads it.
 * The policy map has the entries of a revision under a generation (network/datapath/policy/map.ts).
 */
import type { Rule } from '../../policy/index.ts';

/** Number of revisions to keep, so that an event that is read late can still be mapped to its rule. */
const MAX_KEPT = 16;

/** Maps generations of the policy map to policy revisions, and revisions to their rules. */
export class PolicyRevisions {
  readonly #revisions = new Map<number, number>();
  readonly #rules = new Map<number, readonly Rule[]>();

  add(generation: number, revision: number, rules: readonly Rule[]): void {
    addLimited(this.#revisions, generation, revision);
    addLimited(this.#rules, revision, rules);
  }

  /**
   * Returns the revision of a generation, or 0 if it is too old. A generation that was not added has the revision of
   * the one before it, because only its identities were resolved again.
   */
  revisionOf(generation: number): number {
    let revision = 0;
    for (const [first, value] of this.#revisions) if (first <= generation) revision = value;
    return revision;
  }

  /** Returns the labels of the rule with this number, counted from 1, in a revision; none if it is not known. */
  ruleLabels(rule: number, revision: number): string[] {
    return this.#find(rule, revision)?.labels ?? [];
  }

  /** Returns the `log.value` of the rule with this number in a revision. */
  ruleLog(rule: number, revision: number): string | undefined {
    return this.#find(rule, revision)?.log?.value;
  }

  #find(rule: number, revision: number): Rule | undefined {
    return this.#rules.get(revision)?.[rule - 1];
  }
}

function addLimited<V>(map: Map<number, V>, key: number, value: V): void {
  map.set(key, value);
  const [oldest] = map.keys();
  if (map.size > MAX_KEPT && oldest !== undefined) map.delete(oldest);
}
