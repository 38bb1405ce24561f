/**
 * Finds the L7 rules in a port rule (an element of `toPorts`), and the ports on which they need TLS interception. A
 * client expects TLS on port 443 of a DNS name, so the proxy has to decrypt that port to apply HTTP rules. For example,
 * HTTP rules for ports 80 and 443 of `example.com` are split into a plain part for 80 and an intercepted part for 443.
 */
import { HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import type { PortRule } from '../rule.ts';
import type { Inside, NameClause } from './filter.ts';

/** The ports of a port rule that the proxy treats in the same way. */
export interface PortPart extends PortRule {
  /** Set if the proxy intercepts TLS on these ports: the clauses for the intercepted names. */
  intercepted?: Omit<NameClause, 'rule'>[];
}

/** Whether connections that a port rule allows pass a proxy. An empty list does not restrict. */
export function hasRequestRules(rule: PortRule): boolean {
  const { rules, serverNames } = rule;
  return isHttp(rule) || [rules?.kafka, serverNames].some((list = []) => list.length > 0);
}

/** Whether a port rule is for HTTP. A TLS context implies that, because the proxy handles only HTTP inside TLS. */
export function isHttp({ rules, terminatingTLS, originatingTLS }: PortRule): boolean {
  return (rules?.http ?? []).length > 0 || (terminatingTLS ?? originatingTLS) !== undefined;
}

/**
 * Splits a port rule into the ports on which the proxy intercepts TLS, and the rest. It intercepts port 443 of DNS
 * names, and all ports of a rule with `terminatingTLS` or `inspect`. `names` are the DNS names of the item.
 */
export function splitPortRule(rule: PortRule, names: readonly string[]): PortPart[] {
  if (!isHttp(rule)) return [rule];
  if (rule.inspect !== undefined) return [intercepted(rule, names, true)];
  const other = (part: PortRule): PortPart => (rule.terminatingTLS ? intercepted(part, names, false) : part);
  if (names.length === 0 || !sharesTcpPort(rule.ports, [HTTPS])) return [other(rule)];
  const ports = rule.ports.flatMap((spec) => withoutPort(spec, HTTPS));
  return [
    intercepted({ ...rule, ports: [HTTPS] }, names, true),
    ...(ports.length > 0 ? [other({ ...rule, ports })] : []),
  ];
}

/**
 * Adds a clause for each name to intercept: the item's DNS names, else its `serverNames`, else the empty pattern for any
 * name. `Inside` in filter.ts explains the fields.
 */
function intercepted(rule: PortRule, names: readonly string[], isHttps: boolean): PortPart {
  const { rules, serverNames, terminatingTLS, originatingTLS } = rule;
  const isResolved = names.length > 0;
  const inside: Inside = {
    http: rules?.http?.length ? rules.http : [{}],
    isResolved,
    ...(isResolved && serverNames && { serverNames }),
    ...rule.inspect,
    ...(isHttps && { isHttps }),
    hasOrigin: isHttps || originatingTLS !== undefined,
    ...(terminatingTLS && { terminatingTLS: terminatingTLS.secret }),
    ...(originatingTLS && { originatingTLS: originatingTLS.secret }),
  };
  return {
    ...rule,
    intercepted: (isResolved ? names : (serverNames ?? [''])).map((match) => ({ match, inside })),
  };
}
