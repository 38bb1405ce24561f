/** Collects the observations of all hosts, because rules apply on all. */
import { type api, HostError } from '../../base/core/index.ts';
import { PEER_CHANNEL_PORT } from '../../cluster/index.ts';
import { findNetwork } from '../../network/service/index.ts';
import { type ObservationQuery, type Observations, collectObservations } from './observations.ts';
import type { SuggestSources } from './sources.ts';
import { suggestionsFor } from './suggestions.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import { serviceId, shortPeer } from './peers.ts';

/** Time that another host has for its answer, including the time to connect. */
const ANSWER_MS = 5_000;

export interface SuggestionQuery extends ObservationQuery {
  project?: string | undefined;
}

/** Rejects with UserError NETWORK_NOT_FOUND, or with HostError CLUSTER_UNREACHABLE if a running host does not answer. */
export async function collectSuggestions(
  sources: SuggestSources,
  query: SuggestionQuery,
): Promise<api.PolicySuggestion[]> {
  const network = query.network === undefined ? undefined : findNetwork(sources.networks, query.network).name;
  // a server on another network has a say too
  const all = await ofAllHosts(sources, { network: undefined, seconds: query.seconds });
  const seen = confirmed(
    all.flatMap((each) => each.seen),
    all.flatMap(({ checked = [] }) => checked),
  );
  return suggestionsFor(seen, {
    network,
    project: query.project,
    running: all.flatMap(({ running }) => running),
    hasEarlierRelease: all.some(({ coverage }) => coverage === undefined),
  });
}

/** Returns for how long the observations of each host are complete. Rejects as `collectSuggestions`. */
export async function collectObservedTimes(sources: SuggestSources): Promise<api.ObservedTime[]> {
  const nodes = [sources.config.nodeName, ...otherHosts(sources)];
  const all = await ofAllHosts(sources, { network: undefined, seconds: 1, isBrief: true });
  return all.map(({ coverage }, at) => ({ node: nodes[at]!, ...(coverage ?? { reason: 'unknown' }) }));
}

function otherHosts({ cluster }: SuggestSources): string[] {
  return cluster?.nodes.list().flatMap(({ isLocal, name }) => (isLocal ? [] : name)) ?? [];
}

function ofAllHosts(sources: SuggestSources, query: ObservationQuery): Promise<Observations[]> {
  return Promise.all([
    collectObservations(sources, query),
    ...otherHosts(sources).map((node) => requestFrom(sources, node, query)),
  ]);
}

async function requestFrom(
  { hosts }: SuggestSources,
  node: string,
  observe: ObservationQuery,
): Promise<Observations> {
  let timer: NodeJS.Timeout | undefined;
  try {
    const answer = await Promise.race([
      hosts?.channel?.request(node, PEER_CHANNEL_PORT, { observe }, ANSWER_MS),
      new Promise((resolve) => (timer = setTimeout(resolve, ANSWER_MS))),
    ]);
    if (answer === undefined) throw new Error('no answer');
    return answer as Observations;
  } catch (cause) {
    throw new HostError('CLUSTER_UNREACHABLE', `read the connections of host ${node}`, {
      cause,
      hint: `it needs this version of weir, and TCP port ${PEER_CHANNEL_PORT}`,
    });
  } finally {
    clearTimeout(timer);
  }
}

/** Returns a test for whether one of these connections has reached the server of a client's connection. */
function arrivals(seen: readonly SeenConnection[]): (egress: SeenConnection, server: Named) => boolean {
  const keys = new Set(
    seen
      .filter(({ direction, requests }) => direction === 'ingress' && requests === undefined)
      // an earlier release reports only the text of the peer
      .map(
        (each) =>
          `${serviceId(each)} ${each.protocol} ${each.port} ${each.other ? serviceId(each.other) : each.peer}`,
      ),
  );
  return (egress, server) =>
    [serviceId(egress), shortPeer(egress, server)].some((client) =>
      keys.has(`${serviceId(server)} ${egress.protocol} ${egress.port} ${client}`),
    );
}

/** Returns a connection as its client has it. */
function ofClient(seen: SeenConnection, other: Named): [egress: SeenConnection, server: Named] {
  const { protocol, port, lastSeen } = seen;
  if (seen.direction === 'egress') return [seen, other];
  return [{ ...other, peer: '', direction: 'egress', protocol, port, lastSeen }, seen];
}

/**
 * Compares what the hosts of client and server have seen: only the server's host knows what its rules have denied.
 * Leaves out what the server's rules have denied. `checked` are the connections from other hosts to which a server has
 * applied rules on requests: its host reports the requests that have passed, for both sides.
 */
export function confirmed(
  seen: readonly SeenConnection[],
  checked: readonly SeenConnection[],
): SeenConnection[] {
  const [hasArrived, isChecked] = [arrivals(seen), arrivals(checked)];
  return seen.filter((each) => {
    if (each.other === undefined || each.other.cluster !== undefined) return true;
    const edge = ofClient(each, each.other);
    if (each.isUnconfirmed) return hasArrived(...edge) && !isChecked(...edge);
    return each.requests !== undefined || hasArrived(...edge) || !isChecked(...edge);
  });
}
