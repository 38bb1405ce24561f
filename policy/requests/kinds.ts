/**
 * Finds out whether rules look into connections, and for which protocol: HTTP, Kafka or TLS. The kernel checks only
 * peers and ports, so each of these kinds needs a proxy. A "port rule" is one element of a rule's `toPorts`.
 */
import type { PortRule, Rule } from '../rule.ts';
import type { RequestKind } from './filter.ts';
import { isHttp } from './port-rule.ts';

/** Returns the kind of requests that a port rule restricts, if any. */
export function portRequestKind(rule: PortRule): RequestKind | undefined {
  const { rules, serverNames } = rule;
  if (rules?.http !== undefined || isHttp(rule)) return 'http';
  if (rules?.kafka !== undefined) return 'kafka';
  return serverNames === undefined ? undefined : 'tls';
}

/** Returns the kinds of requests that rules restrict, inspect, or give a secret. Each needs a proxy. */
export function usedRequestKinds(rules: readonly Rule[]): Set<RequestKind> {
  const items = rules.flatMap(({ ingress = [], egress = [] }) => [...ingress, ...egress]);
  const kinds = items.flatMap(({ toPorts = [] }) => toPorts.flatMap((each) => portRequestKind(each) ?? []));
  return new Set(
    rules.some(({ secret, inspect, denies }) => (secret ?? inspect ?? denies) !== undefined)
      ? [...kinds, 'tls']
      : kinds,
  );
}
