/** The rules on requests that a port rule contains. */
import { HTTPS, sharesTcpPort, withoutPort } from '../parse/ports.ts';
import type { PortRule } from '../rule.ts';
import type { Inside, NameClause } from './filter.ts';

/** Ports of a port rule on which the proxy does the same. */
export interface PortPart extends PortRule {
  /** Set if the proxy ends TLS on these ports. */
  opened?: Omit<NameClause, 'rule'>[];
}

/** Whether connections that a port rule allows pass a proxy. An empty list does not restrict. */
export function hasRequestRules(rule: PortRule): boolean {
  const { rules, serverNames } = rule;
  return isHttp(rule) || [rules?.kafka, serverNames].some((list = []) => list.length > 0);
}

/** The proxy understands only HTTP inside TLS. */
export function isHttp({ rules, terminatingTLS, originatingTLS }: PortRule): boolean {
  return (rules?.http ?? []).length > 0 || (terminatingTLS ?? originatingTLS) !== undefined;
}

/**
 * Separates the ports on which the proxy ends TLS: port 443 of DNS names, and all with `terminatingTLS`. `names` are
 * those of the item.
 */
export function splitPortRule(rule: PortRule, names: readonly string[]): PortPart[] {
  if (!isHttp(rule)) return [rule];
  if (rule.inspect !== undefined) return [opened(rule, names, true)];
  const other = (part: PortRule): PortPart => (rule.terminatingTLS ? opened(part, names, false) : part);
  if (names.length === 0 || !sharesTcpPort(rule.ports, [HTTPS])) return [other(rule)];
  const ports = rule.ports.flatMap((spec) => withoutPort(spec, HTTPS));
  return [
    opened({ ...rule, ports: [HTTPS] }, names, true),
    ...(ports.length > 0 ? [other({ ...rule, ports })] : []),
  ];
}

function opened(rule: PortRule, names: readonly string[], isHttps: boolean): PortPart {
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
    opened: (isResolved ? names : (serverNames ?? [''])).map((match) => ({ match, inside })),
  };
}
