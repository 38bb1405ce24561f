/**
 * Finds the rules that select a subject, without testing every rule of a large policy. Rules are indexed by a label
 * that their selector needs: a rule for `app=web` is tested only for endpoints with that label. The functions at the
 * end find which subjects a change can affect, so that only their policy has to be computed again.
 */
import type { CompiledItem, CompiledRule } from './compiled-policy.ts';
import type { Peer } from './isolation.ts';
import { LabelIndex } from './label-index.ts';

/**
 * Maps labels to the positions of the rules that need them. Each rule is filed under its rarest condition. A rule list
 * shares this index with the lists that extend it, so a lookup may return too many positions.
 */
class Candidates {
  /** The positions of rules, keyed by a label as "name=value". */
  readonly #byLabel = new Map<string, Set<number>>();
  /** The positions of the rules that need no particular label. They are candidates for every endpoint. */
  readonly #withoutLabel = new Set<number>();
  /** How many rules need each label. */
  readonly #uses = new Map<string, number>();

  /** Adds the rules from position `first` to the end. */
  add(rules: readonly CompiledRule[], first: number): void {
    const added = rules.slice(first).map(({ subject }) => subject.neededLabels);
    for (const needed of added)
      for (const labels of needed)
        for (const label of labels) this.#uses.set(label, (this.#uses.get(label) ?? 0) + 1);
    added.forEach((needed, at) => {
      const labels = this.#rarest(needed);
      if (labels === undefined) this.#withoutLabel.add(first + at);
      else for (const label of labels) this.#positionsOf(label).add(first + at);
    });
  }

  of(subject: Peer): Set<number> {
    const found = new Set(this.#withoutLabel);
    for (const label of LabelIndex.of(subject.labels).texts())
      for (const position of this.#byLabel.get(label) ?? []) found.add(position);
    return found;
  }

  #rarest(needed: readonly (readonly string[])[]): readonly string[] | undefined {
    let [rarest, fewest] = [needed[0], Infinity];
    for (const labels of needed) {
      const uses = labels.reduce((sum, label) => sum + (this.#uses.get(label) ?? 0), 0);
      if (uses < fewest) [rarest, fewest] = [labels, uses];
    }
    return rarest;
  }

  #positionsOf(label: string): Set<number> {
    return this.#byLabel.get(label) ?? this.#byLabel.set(label, new Set()).get(label)!;
  }
}

/** Finds the rules that select an endpoint. It checks only rules that need one of the endpoint's labels, or no label. */
export class RuleIndex {
  /** Caches one index per list. Lists of rules never change. */
  static readonly #cache = new WeakMap<readonly CompiledRule[], RuleIndex>();
  readonly #rules: readonly CompiledRule[];
  readonly #candidates: Candidates;

  private constructor(rules: readonly CompiledRule[], former?: RuleIndex) {
    this.#rules = rules;
    this.#candidates = former === undefined ? new Candidates() : former.#candidates;
    this.#candidates.add(rules, former === undefined ? 0 : former.#rules.length);
  }

  static of(rules: readonly CompiledRule[]): RuleIndex {
    let index = RuleIndex.#cache.get(rules);
    if (index === undefined) RuleIndex.#cache.set(rules, (index = new RuleIndex(rules)));
    return index;
  }

  /** Lets `rules` reuse the index of `former`. It must begin with the same rules, which may be retired in either list. */
  static share(former: readonly CompiledRule[], rules: readonly CompiledRule[]): void {
    const index = RuleIndex.#cache.get(former);
    if (index !== undefined) RuleIndex.#cache.set(rules, new RuleIndex(rules, index));
  }

  /** Returns the rules that select an endpoint, ordered by number. */
  selecting(subject: Peer): CompiledRule[] {
    const found: CompiledRule[] = [];
    for (const position of this.#candidates.of(subject)) {
      const rule = this.#rules[position];
      if (rule !== undefined && rule.isRetired !== true && rule.subject.matches(subject)) found.push(rule);
    }
    return found.sort((a, b) => a.number - b.number);
  }
}

/** Returns a test for whether two lists select an endpoint with different rules, or with rules of different numbers. */
export function differsBetween(
  before: readonly CompiledRule[],
  after: readonly CompiledRule[],
): (subject: Peer) => boolean {
  const changed: CompiledRule[] = [];
  for (let at = 0; at < Math.max(before.length, after.length); at++) {
    const [old, current] = [before[at], after[at]];
    if (old === current) continue;
    if (old !== undefined) changed.push(old);
    if (current !== undefined) changed.push(current);
  }
  const index = RuleIndex.of(changed);
  return (subject) => index.selecting(subject).length > 0;
}

/**
 * Returns the rules that can give their subjects a policy map entry for this endpoint's identity. `endpoint` is in this
 * cluster. A subject that none of these rules selects has no such entry: only entries for a whole class of peers, such
 * as its network, apply to the endpoint.
 */
export function rulesNaming(rules: readonly CompiledRule[], endpoint: Peer): CompiledRule[] {
  const names = ({ peers }: CompiledItem): boolean =>
    peers.allEndpoints || peers.allOnNetwork || peers.selectors.some((each) => each.matches(endpoint));
  // `fromRequires` and `toRequires` turn the classes in a subject's other rules into entries for single identities.
  return rules.filter(
    ({ items, requires, isRetired }) =>
      isRetired !== true &&
      (items.ingress.some(names) ||
        items.egress.some(names) ||
        requires.ingress.length + requires.egress.length > 0),
  );
}
