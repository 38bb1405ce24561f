/**
 * Tells the datapath which sets of L7 rules only read the server name in a TLS handshake. Such a set has nothing to check
 * on a connection whose handshake is over. So a connection need not be reset just because the policy now gives it another
 * such set, or its first one (bpf/lib/l7/legs.h).
 *
 * For example, `weir protect --for` lifts the check of a service's names, and restores it an hour later under a new
 * number. Both sets are in this map, so the service's open HTTPS connections continue.
 */
import { type Maps, Passthrough } from '../../../bpf/index.ts';
import { commonSelectors, type RequestFilter } from '../../../policy/index.ts';

/**
 * Returns what a filter checks, or undefined if it does more than that: it intercepts TLS, or it has `serverNames` of a
 * policy file, which also refuse other protocols.
 */
export function passthroughOf(filter: RequestFilter | undefined): number | undefined {
  if (filter?.kind !== 'tls' || (filter.secrets ?? filter.passthroughTo) !== undefined) return undefined;
  const { layers, denied = [] } = filter;
  if (layers.some((layer) => layer.length === 0 || layer.some((each) => each.inside ?? each.isTlsOnly)))
    return undefined;
  if (denied.length > 0) return Passthrough.PASSTHROUGH_DENIALS;
  return layers.length > 0 ? Passthrough.PASSTHROUGH_NAMES : undefined;
}

/** Whether `next` refuses only single names, in place of a filter that allowed only single names. */
export function leavesOnlyDenials(old: RequestFilter | undefined, next: RequestFilter): boolean {
  return (
    passthroughOf(old) !== undefined &&
    old!.layers.length > 0 &&
    next.layers.length === 0 &&
    passthroughOf(next) !== undefined
  );
}

/** Whether none of these filters denies a name that `former` has allowed. False if `former` is not known. */
export function escapesDenials(former: RequestFilter | undefined, filters: Iterable<RequestFilter>): boolean {
  if (former?.kind !== 'tls' || passthroughOf(former) === undefined) return false;
  const [allowed] = former.layers;
  const denied = new Set([...filters].flatMap(({ denied = [] }) => denied.map(({ match }) => match.name)));
  return (
    allowed !== undefined &&
    commonSelectors(
      allowed.map(({ match }) => match || '*'),
      [...denied],
    ).length === 0
  );
}

/** Makes the map list these sets. A set for which the map has no space has no slot of the proxy either. */
export function writePassthroughSets(
  map: Maps['passthrough'],
  sets: ReadonlyMap<number, RequestFilter>,
): void {
  const all = [...sets].flatMap(([set, filter]): [number, number][] => {
    const kind = passthroughOf(filter);
    return kind === undefined ? [] : [[set, kind]];
  });
  const [wanted, present] = [new Map(all.slice(0, map.map.maxEntries)), new Map(map.entries())];
  map.deleteAll([...present.keys()].filter((set) => !wanted.has(set)));
  map.setAll([...wanted].filter(([set, kind]) => present.get(set) !== kind));
}
