import type { CompiledPolicy } from '../resolve/compile.ts';
import type { Direction } from '../resolve/entry.ts';
import type { Peer, PolicyContext } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import { isDeclared } from './origin.ts';

/** Returns the origins of the labels and network options that turn on default deny for an endpoint. */
export function defaultDenyOrigins(
  policy: CompiledPolicy,
  subject: Peer,
  direction: Direction,
  { mode }: PolicyContext,
): string[] {
  const rules = mode === 'never' ? [] : RuleIndex.of(policy.rules).selecting(subject);
  return rules.flatMap(({ rule, enforces }) =>
    enforces[direction] && isDeclared(rule) ? (rule.labels ?? []) : [],
  );
}
