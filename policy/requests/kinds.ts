import type { PortRule, Rule } from '../rule.ts';
import type { RequestKind } from './filter.ts';

/** Returns the kind of requests that a port rule restricts, if any. */
export function requestKindOf({ rules, serverNames }: PortRule): RequestKind | undefined {
  if (rules?.http !== undefined) return 'http';
  if (rules?.kafka !== undefined) return 'kafka';
  return serverNames === undefined ? undefined : 'tls';
}

/** Returns the kinds of requests that rules restrict. Each needs a proxy. */
export function requestKindsOf(rules: readonly Rule[]): Set<RequestKind> {
  const items = rules.flatMap(({ ingress = [], egress = [] }) => [...ingress, ...egress]);
  return new Set(items.flatMap(({ toPorts = [] }) => toPorts.flatMap((each) => requestKindOf(each) ?? [])));
}
