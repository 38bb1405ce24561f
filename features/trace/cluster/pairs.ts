/** Chooses the pairs of containers for a trace whose source and destination fit several. */
import { UserError } from '../../../base/core/index.ts';
import type { End } from './ends.ts';

const MAX_PAIRS = 1_000;

/** A side is undefined if it is no container. */
export interface Pair {
  source: End | undefined;
  destination: End | undefined;
}

/**
 * Returns at least one pair. If some share a network, returns only those. Throws UserError TRACE_INVALID if there are too
 * many, or if no network of the cluster connects the hosts of any.
 */
export function pairEnds(sources: readonly End[], destinations: readonly End[]): Pair[] {
  const [from, to] = [distinct(sources), distinct(destinations)];
  if (from.length * to.length > MAX_PAIRS)
    throw new UserError('TRACE_INVALID', `trace: more than ${MAX_PAIRS} different pairs of containers fit`, {
      hint: 'give more labels, or container-name:NAME',
    });
  const pairs = from.flatMap((source) => to.flatMap((destination) => connected({ source, destination })));
  if (pairs.length === 0) {
    const [source, destination] = [sources[0]!, destinations[0]!].map(
      ({ host, endpoints }) => `${endpoints[0].containerName} on host ${host.node}`,
    );
    throw new UserError('TRACE_INVALID', `trace: no packet gets from ${source} to ${destination}`, {
      hint: 'both need a network with the option weir.span=cluster',
    });
  }
  return pairs.some(sharesNetwork) ? pairs.filter(sharesNetwork) : pairs;
}

/** Returns one of the containers that a host treats alike. */
function distinct(ends: readonly End[]): (End | undefined)[] {
  const keyOf = ({ host, endpoints }: End): string =>
    JSON.stringify([host.node, endpoints.map((each) => [each.identity.id, each.network, each.policy.audit])]);
  return ends.length === 0 ? [undefined] : [...new Map(ends.map((end) => [keyOf(end), end])).values()];
}

/** Between two hosts, only endpoints on networks of the cluster count. Returns none if a side has no such network. */
function connected(pair: Pair): Pair[] {
  const { source, destination } = pair;
  if (source === undefined || destination === undefined || source.host === destination.host) return [pair];
  const [from, to] = [source, destination].map(({ host, endpoints }): End | undefined => {
    const [first, ...others] = endpoints.filter(({ network }) => host.spanned.includes(network));
    return first && { host, endpoints: [first, ...others] };
  });
  return from && to ? [{ source: from, destination: to }] : [];
}

function sharesNetwork({ source, destination }: Pair): boolean {
  const networks = new Set(source?.endpoints.map(({ network }) => network));
  return destination?.endpoints.some(({ network }) => networks.has(network)) ?? false;
}
