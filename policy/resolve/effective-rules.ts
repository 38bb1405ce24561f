/**
 * Turns the rules that select an endpoint into those that take effect for it. Some rules change others: `weir allow`
 * replaces the rule of a label, `weir.only-labels` removes the imported allows, an allow lifts the built-in denial of a
 * metadata service, and `weir.inspect` sends DNS names through the proxy.
 *
 * Each of these is a step from `Rule` to `Rule`, which sees only what the step before has left. The result is compiled
 * after the last one. So no step can bring back what another has removed.
 */
import type { Rewrite, Rule } from '../rule.ts';
import { additionsStep } from './additions.ts';
import { compileRule } from './compile.ts';
import type { CompiledRule } from './compiled-policy.ts';
import { inspectionStep } from './inspection.ts';
import type { PolicyMode } from './isolation.ts';
import { metadataStep } from './metadata.ts';
import { onlyLabelsStep } from './only-labels.ts';

/** Returns how to rewrite each of an endpoint's rules; undefined if all stay as they are. */
type Step = (rules: readonly Rule[], mode: PolicyMode) => Rewrite | undefined;

const STEPS: readonly Step[] = [additionsStep, onlyLabelsStep, metadataStep, inspectionStep];

/**
 * Returns the rules as they take effect. Only what they allow and deny changes. They keep their numbers, and what they
 * demand of all other rules: default deny, `fromRequires`, `toRequires` and authentication.
 */
export function effectiveRules(selecting: CompiledRule[], mode: PolicyMode): CompiledRule[] {
  if (mode === 'never') return selecting.filter(({ rule }) => rule.secret !== undefined);
  let rules: (Rule | undefined)[] = selecting.map(({ rule }) => rule);
  for (const step of STEPS) {
    const rewrite = step(
      rules.filter((rule) => rule !== undefined),
      mode,
    );
    if (rewrite !== undefined) rules = rules.map((rule) => rule && rewrite(rule));
  }
  return selecting.flatMap((written, at) => {
    const rule = rules[at];
    if (rule === undefined) return [];
    if (rule === written.rule) return written;
    return {
      ...written,
      rule,
      items: compileRule(rule, written.number, written.cluster, written.site).items,
    };
  });
}
