/**
 * Finds what enforcing would deny a service in trial. Its traffic takes the path that it would take then, through the
 * resolver and the proxy, but its rules deny nothing. So each connection, lookup, handshake and request that has passed is
 * traced under the rules that it would have. Unlike audit mode, this leaves every other rule, and a cut, in force.
 */
import type { api } from '../../../base/core/index.ts';
import type { FlowKind } from '../../../observe/index.ts';
import type { PolicyView } from '../policy-view.ts';
import { containerState, DIRECTIONS } from '../protection.ts';
import { denialBy } from './choices.ts';
import { containerAt, memberAt, type Sighting, sightingKind, toSighting } from './sighting.ts';

const DNS_PORT = 53;

/** Whether a flow has passed a place at which rules decide. A query counts by its answer, which has the name. */
export function isTried(flow: FlowKind): boolean {
  if (flow.reasonCode !== 0) return false;
  if (flow.dns !== undefined) return flow.dns.rcode === 0;
  if (flow.request !== undefined) return sightingKind(flow) !== 'denied';
  return (
    sightingKind(flow) === 'new' &&
    (flow.destination.port !== DNS_PORT || containerAt(flow.destination) !== undefined)
  );
}

/**
 * Returns an answered query in the form of a refused one; undefined if rules would not refuse it. Docker and weir answer
 * for the names of containers whatever the rules are.
 */
export function asQuery(flow: api.Flow, isOfContainer: (address: string) => boolean): api.Flow | undefined {
  if (flow.dns === undefined) return flow;
  const { query, type, addresses } = flow.dns;
  if (query.endsWith('.weir') || (['A', 'AAAA'].includes(type) && addresses.every(isOfContainer)))
    return undefined;
  return { ...flow, dnsName: query, direction: 'egress' };
}

/** Returns the sighting for a flow that a side of this host would deny. `allowed` remembers the others. */
export function trialSighting(view: PolicyView, flow: api.Flow, allowed: Set<string>): Sighting | undefined {
  const sighting = toSighting({ ...flow, direction: 'egress' }, 'trial');
  // The copies of a broadcast share the sighting of their sender.
  const key = `${sighting?.id} ${flow.request?.kind} ${flow.broadcast && flow.destination.containerName}`;
  if (sighting === undefined || allowed.has(key)) return undefined;
  const direction = DIRECTIONS.toReversed().find((side) => {
    const peer = side === 'egress' ? flow.source : flow.destination;
    const named = peer.endpointId === undefined ? undefined : containerAt(peer);
    const isOnTrial = named !== undefined && containerState(view.protection, named) === 'trial';
    return (
      isOnTrial && !view.hasOwnRules(memberAt(peer), side) && denialBy(view, sighting, side) !== undefined
    );
  });
  if (direction === undefined) allowed.add(key);
  return direction && toSighting({ ...flow, direction }, 'trial');
}
