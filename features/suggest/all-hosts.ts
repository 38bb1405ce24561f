/**
 * The agent's side of `weir policy suggest`, which proposes rules that allow the connections that containers have made.
 * Rules apply on all hosts of a cluster, so this file requests each host's "observations": the connections that it has
 * recorded for its containers, each from one container's point of view (`SeenConnection`).
 */
import { type api, HostError, inTurns } from '../../base/core/index.ts';
import { ANSWER_MS, OBSERVATIONS_QUESTION, PEER_CHANNEL_PORT } from '../../cluster/index.ts';
import { findNetwork } from '../../network/service/index.ts';
import type { Site } from '../../policy/index.ts';
import { confirmed } from './confirmed.ts';
import type { Lookup } from './looked-up.ts';
import { type ObservationQuery, type Observations, collectObservations } from './observations.ts';
import { MIN_PORTS } from './port-ranges.ts';
import type { SuggestSources } from './sources.ts';
import { suggestionsFor } from './suggestions.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';

export interface SuggestionQuery extends ObservationQuery {
  project?: string | undefined;
  /** Whether the user has declined the wider entries. */
  isExact?: boolean | undefined;
}

/**
 * Returns suggestions from the observations of all hosts. Rejects with UserError NETWORK_NOT_FOUND, or with HostError
 * CLUSTER_UNREACHABLE if a running host does not answer.
 */
export async function collectSuggestions(
  sources: SuggestSources,
  query: SuggestionQuery,
): Promise<api.PolicySuggestion[]> {
  const network = query.network === undefined ? undefined : findNetwork(sources.networks, query.network).name;
  const { seen, ...scope } = await collectSeen(sources, query.seconds);
  const { project, isExact } = query;
  const listed = isExact !== true && mayHaveRange(seen) ? ((await sources.listContainers?.()) ?? []) : [];
  const portsOf = ({ subject, isService, project: own }: Named): api.ContainerPort[] =>
    listed.flatMap((each) =>
      (isService ? each.service === subject && each.project === own : each.name === subject)
        ? each.ports
        : [],
    );
  return inTurns(suggestionsFor(seen, { ...scope, network, project, isExact, portsOf }));
}

/** Whether outside clients have used enough ports for a range. Listing the containers asks Docker on all hosts. */
function mayHaveRange(seen: readonly SeenConnection[]): boolean {
  const ofOutside = seen.filter(({ direction, other }) => direction === 'ingress' && other === undefined);
  return new Set(ofOutside.map(({ port }) => port)).size >= MIN_PORTS;
}

/** What has worked on all hosts in some time. */
export interface Seen {
  seen: SeenConnection[];
  running: Named[];
  lookups: Lookup[];
  /** The IPv6 prefixes of the sites of all hosts. */
  site?: Site;
  /** For how many seconds the records of all hosts go back. */
  coveredSeconds: number;
}

/** Leaves out the hosts that do not answer, in place of rejecting. */
export interface Tolerance {
  answerMs?: number | undefined;
  onMissing: (error: unknown) => void;
}

/** Returns the connections of the last seconds that both ends have allowed. Rejects as `collectSuggestions`. */
export async function collectSeen(
  sources: SuggestSources,
  seconds: number,
  tolerance?: Tolerance,
): Promise<Seen> {
  // Collect all networks: a server on another network is needed to confirm its clients' connections.
  const all = [...(await ofAllHosts(sources, { network: undefined, seconds }, tolerance)).values()];
  const seen = await inTurns(
    confirmed(
      all.flatMap((each) => each.seen),
      all.flatMap(({ checked = [] }) => checked),
    ),
  );
  return {
    seen,
    running: all.flatMap(({ running }) => running),
    lookups: all.flatMap(({ lookups = [] }) => lookups),
    site: [...new Set(all.flatMap(({ site = [] }) => site))],
    coveredSeconds: Math.min(...all.map(({ coverage }) => coverage.seconds ?? 0)),
  };
}

/** Returns for how long the observations of each host are complete. Rejects as `collectSuggestions`. */
export async function collectObservedTimes(sources: SuggestSources): Promise<api.ObservedTime[]> {
  const all = await ofAllHosts(sources, { network: undefined, seconds: 1, isBrief: true });
  return Array.from(all, ([node, { coverage }]) => ({ node, ...coverage }));
}

/** Returns the observations of each running host. */
async function ofAllHosts(
  sources: SuggestSources,
  query: ObservationQuery,
  tolerance?: Tolerance,
): Promise<Map<string, Observations>> {
  const hosts = sources.cluster?.nodes.list().flatMap(({ isLocal, name }) => (isLocal ? [] : name)) ?? [];
  // With a tolerance, rules are made without the connections of a host that does not answer.
  const timeout = tolerance && { fullMs: tolerance.answerMs ?? ANSWER_MS };
  const [own, { answers, unavailable }] = await Promise.all([
    collectObservations(sources, query),
    sources.questions.askAll<Observations>(OBSERVATIONS_QUESTION, query, { hosts, timeout }),
  ]);
  for (const { node, reason } of unavailable) {
    const error = new HostError('CLUSTER_UNREACHABLE', `read the connections of host ${node}: ${reason}`, {
      hint: `it needs this version of weir, and TCP port ${PEER_CHANNEL_PORT}`,
    });
    if (tolerance === undefined) throw error;
    tolerance.onMissing(error);
  }
  return new Map([[sources.config.nodeName, own], ...answers]);
}
