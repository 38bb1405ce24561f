/**
 * `weir protect` and `weir review` store what they decide as imported rules with the label `weir:protect=NAME`. This file
 * recognizes these rules, and expands their denied names. features/protect writes and reads them.
 */
import { labelValues } from './advice/peers.ts';
import { DENY_LABEL, denyRules } from './declared/egress-deny.ts';
import { fromDescription, type ProtectRecord } from './protect-record.ts';
import type { Rule } from './rule.ts';

export const PROTECT_LABEL = 'weir:protect';

export function isProtectRule({ labels = [] }: Rule): boolean {
  return labelValues(labels, PROTECT_LABEL).length > 0;
}

/** Returns what a rule of `weir protect` was made from; nothing for other rules. */
export function protectRecord(rule: Rule): ProtectRecord {
  return isProtectRule(rule) ? (rule.protect ?? fromDescription(rule.description ?? '')) : {};
}

/**
 * Returns the rules, followed by those for their denied DNS names. A policy file has no field for such a name, so a rule
 * of `weir protect` has it in a label, such as `weir:egress-deny=ads.example:443/tcp`.
 */
export function withDeniedNames(rules: readonly Rule[]): Rule[] {
  const denials = rules.filter(isProtectRule).flatMap(({ labels = [], endpointSelector }) => {
    const own = labels.filter((label) => label.startsWith(PROTECT_LABEL));
    return labelValues(labels, DENY_LABEL).flatMap((entry) =>
      denyRules(entry, undefined).flatMap((rule) =>
        endpointSelector ? { ...rule, labels: [...own, `weir:review=deny ${entry}`], endpointSelector } : [],
      ),
    );
  });
  return [...rules, ...denials];
}
