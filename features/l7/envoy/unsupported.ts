/**
 * Finds the parts of rules that weir can enforce with HAProxy, but not with Envoy (`proxy-engine: envoy`): mainly TLS
 * interception, secrets, rules on bodies and changes of headers. The functions return the missing ability as a phrase
 * for `refusalText`.
 *
 * proxy-check.ts uses them to refuse a policy file or a container's labels. If such a rule is in force anyway, for
 * example because it was imported before the engine was changed, it allows nothing (decisions.ts).
 */
import { ruleHeaderMatches, splitPortRule } from '../../../policy/index.ts';
import type { HeaderMatch, HttpRule, Rule } from '../../../policy/index.ts';
import { otherValues } from './conditions.ts';

export const INSIDE_TLS = 'rules and secrets inside TLS';
export const DENIED_NAMES = 'DNS names in weir.egress-deny';
export const TLS_TO_SERVERS = 'originatingTLS';

/** Matches the headers that Envoy adds, removes or rewrites before it decides, so that rules cannot test them. */
const REWRITTEN =
  /^(connection|keep-alive|proxy-connection|transfer-encoding|te|upgrade|http2-settings|x-forwarded-proto|x-envoy-.*)$/;

/** One element of a rule's list `ingress` or `egress`. */
type DirectionRule = NonNullable<Rule['egress']>[number];
type PortRule = NonNullable<DirectionRule['toPorts']>[number];

/** Returns the first thing in these rules that Envoy cannot enforce, as the object of a sentence. */
export function unsupportedIn(rules: readonly Rule[]): string | undefined {
  if (rules.some(({ inspect }) => inspect !== undefined)) return 'TLS interception';
  if (rules.some(({ secret }) => secret !== undefined)) return INSIDE_TLS;
  if (rules.some(({ denies }) => denies !== undefined)) return DENIED_NAMES;
  const items = rules.flatMap(({ ingress = [], egress = [] }): DirectionRule[] => [...ingress, ...egress]);
  return items.flatMap((item) =>
    (item.toPorts ?? []).flatMap((each) => unsupportedInPortRule(each, item) ?? []),
  )[0];
}

function unsupportedInPortRule(rule: PortRule, { toFQDNs = [] }: DirectionRule): string | undefined {
  if (rule.terminatingTLS !== undefined) return 'terminatingTLS';
  if (rule.originatingTLS !== undefined) return TLS_TO_SERVERS;
  const names = toFQDNs.map(({ matchName, matchPattern = '' }) => matchName ?? matchPattern);
  if (splitPortRule(rule, names).some(({ intercepted }) => intercepted !== undefined))
    return `${INSIDE_TLS}, as for ${names[0]}:443`;
  return rule.rules?.http?.flatMap((each) => unsupportedInHttp(each) ?? [])[0];
}

export function unsupportedInHttp(rule: HttpRule): string | undefined {
  if (rule.body !== undefined) return 'a rule on the body of a request';
  return ruleHeaderMatches(rule).flatMap((match) => unsupportedInHeader(match) ?? [])[0];
}

/**
 * Returns a rule that matches the requests whose headers the given rule may change, or undefined if it changes none. A
 * header match changes its header if it has a `mismatch` action other than LOG.
 */
export function changedBy({ headerMatches = [], ...rest }: HttpRule): HttpRule | undefined {
  if (headerMatches.every(({ mismatch = 'LOG' }) => mismatch === 'LOG')) return undefined;
  const others = headerMatches.filter(({ mismatch, secret }) => (mismatch ?? secret) === undefined);
  return { ...rest, headerMatches: others };
}

function unsupportedInHeader(match: HeaderMatch): string | undefined {
  const { name, secret, mismatch } = match;
  if (secret !== undefined) return `a secret for the header ${name}`;
  if (mismatch !== undefined) return `mismatch: ${mismatch} for the header ${name}`;
  if (REWRITTEN.test(name)) return `a rule on the header ${name}`;
  // Envoy needs a pattern for all values that do not match. `undefined` means that this pattern would be too large.
  return otherValues(match).includes(undefined)
    ? `so large a pattern or value for the header ${name}`
    : undefined;
}

/** Returns the message for users that Envoy does not support something. */
export function refusalText(what: string): string {
  return `proxy-engine envoy does not support ${what}`;
}
