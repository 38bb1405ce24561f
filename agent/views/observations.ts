/** Collects the connections for which rules are suggested. Rules apply on all hosts, so it includes those of all. */
import { HostError } from '../../base/index.ts';
import type { api } from '../../base/index.ts';
import { PEER_CHANNEL_PORT } from '../../cluster/index.ts';
import type { ConnectionLog, Named, SeenConnection, WithNames } from '../../observe/index.ts';
import { isOutside } from '../../policy/index.ts';
import { findNetwork } from '../../service/index.ts';
import type { Parts } from '../parts.ts';
import { filtersOf } from './request-rules.ts';
import { confirmed } from './suggested-edges.ts';
import { withoutVainLookups } from './suggested-lookups.ts';
import { type ConnectionSources, endsOf, namedBy, suggestionsFor, withAllNames } from './suggestions.ts';

/** IANA numbers of TCP, UDP and SCTP. */
const WITH_PORTS = new Set([6, 17, 132]);
/** Time that another host has for its answer, including the time to connect. */
const ANSWER_MS = 5_000;

export interface ObservationQuery {
  network: string | undefined;
  seconds: number;
  /** Asks only for the coverage. */
  isBrief?: boolean;
}

export interface SuggestionQuery extends ObservationQuery {
  project?: string | undefined;
}

/** Hosts of an earlier release send only the first two. */
interface Observations {
  seen: SeenConnection[];
  running: Named[];
  /** Connections from other hosts to which rules on requests have applied. */
  checked?: SeenConnection[];
  /** As a duration, because the clocks of hosts may differ. */
  coverage?: Omit<api.ObservedTime, 'node'>;
}

type NameSources = Pick<Parts, 'datapath' | 'learnedNames'> & {
  connections: Pick<ConnectionLog, 'resolved'>;
};

export function endNamesOf({ datapath, learnedNames, connections }: NameSources): ConnectionSources {
  return {
    endpoints: () => datapath.endpoints.list(),
    remote: (address) => datapath.overlay.list().get(address),
    nameOf: (address, container) =>
      datapath.enforcement.namesOf(address).find((name) => learnedNames.has({ container, name, address })) ??
      connections.resolved.namesOf(container, address)[0],
    isHidden: (client) => connections.resolved.isHidden(client),
    filtersOf: (flow, distance) => filtersOf(datapath, flow, distance),
  };
}

/** Rejects with UserError NETWORK_NOT_FOUND, or with HostError CLUSTER_UNREACHABLE if a running host does not answer. */
export async function suggestionsOf(parts: Parts, query: SuggestionQuery): Promise<api.PolicySuggestion[]> {
  const network = query.network === undefined ? undefined : findNetwork(parts.networks, query.network).name;
  // a server on another network has a say too
  const all = await ofAllHosts(parts, { network: undefined, seconds: query.seconds });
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

/** Returns for how long the observations of each host are complete. Rejects as `suggestionsOf`. */
export async function observedTimesOf(parts: Parts): Promise<api.ObservedTime[]> {
  const nodes = [parts.config.nodeName, ...otherHosts(parts)];
  const all = await ofAllHosts(parts, { network: undefined, seconds: 1, isBrief: true });
  return all.map(({ coverage }, at) => ({ node: nodes[at]!, ...(coverage ?? { reason: 'unknown' }) }));
}

function otherHosts({ cluster }: Parts): string[] {
  return cluster?.nodes.list().flatMap(({ isLocal, name }) => (isLocal ? [] : name)) ?? [];
}

function ofAllHosts(parts: Parts, query: ObservationQuery): Promise<Observations[]> {
  return Promise.all([
    observationsOf(parts, query),
    ...otherHosts(parts).map((node) => requestFrom(parts, node, query)),
  ]);
}

async function requestFrom({ hosts }: Parts, node: string, observe: ObservationQuery): Promise<Observations> {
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

/** Returns the connections and containers of this host. */
export async function observationsOf(
  { connections, datapath, learnedNames, history }: Parts,
  { network, seconds, isBrief }: ObservationQuery,
): Promise<Observations> {
  const coverage = history.connectionsCoverage();
  if (isBrief === true) return { seen: [], running: [], coverage };
  const isWanted = ({ networks }: Named): boolean => network === undefined || networks.includes(network);
  const all = [
    ...connections.since(Date.now() - seconds * 1000),
    ...(await openConnections({ datapath, learnedNames, connections })),
  ].filter(isWanted);
  const seen = withoutVainLookups(all).filter(({ hasRequestRules }) => !hasRequestRules);
  const checked = all.filter((each) => each.hasRequestRules && each.isAway && each.direction === 'ingress');
  const running = datapath.endpoints.list().flatMap(({ owner }) => {
    const { containerName = '', labels = [] } = owner ?? {};
    return containerName === '' ? [] : { ...namedBy(containerName, labels), containerName };
  });
  const named = seen.flatMap(namesNow({ learnedNames, connections }));
  return { seen: named, running: running.filter(isWanted), checked, coverage };
}

export function namesNow({ learnedNames, connections }: Omit<NameSources, 'datapath'>): WithNames {
  return withAllNames([...learnedNames.all(), ...connections.resolved.all()]);
}

/** Returns one of each kind. Those of a pool may have begun long ago. */
export async function openConnections(sources: NameSources): Promise<SeenConnection[]> {
  const { datapath } = sources;
  const kinds = (await datapath.conntrack.list())
    .filter(({ replied, closing, protocol }) => replied && !closing && WITH_PORTS.has(protocol))
    .map((each) => {
      const client = isOutside(each.sourceIdentity) ? 'world' : each.source;
      return [`${client} ${each.destination} ${each.protocol} ${each.destinationPort}`, each] as const;
    });
  const numbers = new Map(
    datapath.endpoints
      .list()
      .flatMap(({ addresses, endpointId }) => addresses.map((address) => [address, endpointId])),
  );
  const names = endNamesOf(sources);
  return [...new Map(kinds).values()].flatMap((connection) => {
    const { source, destination, protocol, destinationPort: port } = connection;
    const flow = {
      ...connection,
      sourceEndpoint: numbers.get(source) ?? 0,
      destinationEndpoint: numbers.get(destination) ?? 0,
    };
    return (['ingress', 'egress'] as const).flatMap((direction) => {
      const ends = endsOf(names, flow, direction);
      return ends === undefined ? [] : { ...ends, direction, protocol, port, lastSeen: Date.now() };
    });
  });
}
