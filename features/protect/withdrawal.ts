/**
 * Ends the permissions of `--for` on this host alone, while no new revision of the policy can end them. The stored rules
 * stay as they are; the datapath gets narrower ones. That happens in three cases:
 *
 * - An agent starts. It leaves out what is overdue before it applies its first rule.
 * - The revision cannot be written, as without etcd. The agent leaves out what is overdue.
 * - An agent stops, and may not return in time. It leaves out all that has an end, and the next agent restores that.
 */
import type { PolicyRepository } from '../../network/index.ts';
import type { Rule } from '../../policy/index.ts';
import { isDue } from './plan.ts';
import type { Protection, Scope } from './protection.ts';
import { readProtection } from './stored-rules.ts';

interface Sources {
  policy: Pick<PolicyRepository, 'rules' | 'narrowing' | 'applyAgain'>;
  now(): number;
  /** Returns the rules with another protection. */
  rewrite(rules: readonly Rule[], protection: Protection): Rule[];
  /** Returns the rules as they would be at a time, with what has been learned so far. */
  rulesAt(rules: readonly Rule[], time: number): Promise<Rule[]>;
}

export class Withdrawal {
  readonly #sources: Sources;
  /** What ends until this time is left out. */
  #time: number;
  /** The result of `rulesAt` for the stored rules. */
  readonly #learned = new WeakMap<readonly Rule[], Rule[]>();
  #done: { rules: readonly Rule[]; count: number } | undefined;

  constructor(sources: Sources) {
    this.#sources = sources;
    this.#time = sources.now();
    sources.policy.narrowing.set((rules) => this.#learned.get(rules) ?? this.#withoutDue(rules));
  }

  /** Withdraws what ends until a time. If what was learned cannot be added, learning ends without it. */
  async withdraw(time: number): Promise<void> {
    if (this.#time === Infinity) return;
    const { policy } = this.#sources;
    const { rules } = policy;
    const count = countDue(readProtection(rules), time);
    this.#time = time;
    if (count === 0 || (this.#done?.rules === rules && this.#done.count === count)) return;
    try {
      const learned = await this.#sources.rulesAt(rules, time);
      if (this.#time !== time) return; // A later call withdraws more.
      this.#learned.set(rules, learned);
      policy.applyAgain();
    } catch {
      this.#learned.delete(rules);
      policy.applyAgain();
    }
    this.#done = { rules, count };
  }

  #withoutDue(rules: Rule[]): Rule[] {
    // The clock may have been set back.
    const time = this.#time === Infinity ? Infinity : Math.min(this.#time, this.#sources.now());
    const { scopes, lines } = readProtection(rules);
    if (countDue({ scopes, lines }, time) === 0) return rules;
    try {
      return this.#sources.rewrite(rules, {
        scopes: scopes.map((scope) => (isDue(scope, time) ? enforcedWhole(scope) : scope)),
        lines: lines.filter((line) => line.action === 'deny' || !isDue(line, time)),
      });
    } catch {
      // A list that was edited by hand must not keep the agent from starting. The expiry fails on it too, as the status shows.
      return rules;
    }
  }
}

/** Without its list of services, a project is enforced with those that were new too. */
function enforcedWhole({ services: _services, ...scope }: Scope): Scope {
  return { ...scope, state: 'enforced' };
}

function countDue({ scopes, lines }: Protection, time: number): number {
  return [...scopes, ...lines].filter((each) => isDue(each, time)).length;
}
