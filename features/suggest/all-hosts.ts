/** Collects the observations of all hosts, because rules apply on all. */
import { type api, HostError } from '../../base/core/index.ts';
import { PEER_CHANNEL_PORT } from '../../cluster/index.ts';
import { findNetwork } from '../../network/service/index.ts';
import { confirmed } from './edges.ts';
import { type ObservationQuery, type Observations, collectObservations } from './observations.ts';
import type { SuggestSources } from './sources.ts';
import { suggestionsFor } from './suggestions.ts';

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
