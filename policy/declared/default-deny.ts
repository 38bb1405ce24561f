/**
 * Finds which container label or network option has caused a denial, so that its explanation can tell the user what to
 * edit. A label such as `weir.egress=db:5432` turns on default deny: all other egress is then dropped, although no rule
 * names it.
 *
 * The "origins" of a rule are the rule's own labels, which record where it was declared, such as
 * `weir:from=weir.egress=db:5432`. The "subject" is the container to which the rules apply.
 */
import { sharesTcpPort } from '../parse/ports.ts';
import { isProtectRule } from '../protected-rules.ts';
import { hasRequest } from '../requests/denials.ts';
import type { CompiledPolicy } from '../resolve/compiled-policy.ts';
import { selectsName } from '../resolve/dns-name.ts';
import type { Direction } from '../resolve/entry.ts';
import type { Peer, PolicyContext } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import { isDeclared } from './origin.ts';

/** Returns the origins of the labels, network options and rules of `weir protect` that turn on default deny for an endpoint. */
export function defaultDenyOrigins(
  policy: CompiledPolicy,
  subject: Peer,
  direction: Direction,
  { mode }: PolicyContext,
): string[] {
  const rules = mode === 'never' ? [] : RuleIndex.of(policy.rules).selecting(subject);
  return rules.flatMap(({ rule, enforces }) =>
    enforces[direction] && (isDeclared(rule) || isProtectRule(rule)) ? (rule.labels ?? []) : [],
  );
}

/**
 * Returns the origins of the `weir.egress-deny` entry with which the proxy would refuse a name on a TCP port, if a rule
 * allowed that port. Without such a rule, default deny drops the connection first, but allowing the port would not help.
 */
export function proxyDenialOrigins(
  policy: CompiledPolicy,
  subject: Peer,
  name: string,
  port: number,
): string[] {
  const found = RuleIndex.of(policy.rules)
    .selecting(subject)
    .find(
      ({ rule: { denies } }) =>
        denies !== undefined &&
        !hasRequest(denies.site) &&
        selectsName(denies.site.name, name) &&
        sharesTcpPort(denies.ports, [{ port: String(port), protocol: 'TCP' }]),
    );
  return found?.rule.labels ?? [];
}
