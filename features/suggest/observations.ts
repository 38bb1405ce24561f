/**
 * Collects this host's input for `weir policy suggest`, which proposes rules that allow the traffic that was seen: the
 * recorded connections of the requested time, those that are open now, the DNS lookups, and the running containers.
 * all-hosts.ts requests these "observations" from every host of the cluster, and combines them.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type api, flatMapInSteps, inTurns, SCTP, TCP, UDP } from '../../base/core/index.ts';
import { mayBePrivate, type Named, namedBy, type SeenConnection } from '../../observe/index.ts';
import { isOutside, type Site } from '../../policy/index.ts';
import { endNameSources, namesNow } from './end-names.ts';
import { nameEnds } from './ends.ts';
import type { Lookup } from './looked-up.ts';
import { withoutUnansweredLookups } from './lookups.ts';
import type { NameSources, ObservationSources } from './sources.ts';

const WITH_PORTS = new Set([TCP, UDP, SCTP]);

export interface ObservationQuery {
  network: string | undefined;
  seconds: number;
  /** Whether only `coverage` is wanted: for how long the host's records are complete. */
  isBrief?: boolean;
}

/** The observations of one host. */
export interface Observations {
  seen: SeenConnection[];
  running: Named[];
  /** Connections from other hosts to which rules on requests have applied. */
  checked?: SeenConnection[];
  lookups?: Lookup[];
  /** The IPv6 prefixes that `internet` leaves out on this host. */
  site?: Site;
  /** The covered time, as durations instead of dates, because the clocks of hosts may differ. */
  coverage: Omit<api.ObservedTime, 'node'>;
}

/** Returns the connections and containers of this host. */
export async function collectObservations(
  { connections, datapath, learnedNames, history, lookedUp }: ObservationSources,
  { network, seconds, isBrief }: ObservationQuery,
): Promise<Observations> {
  const coverage = history.connectionsCoverage();
  if (isBrief === true) return { seen: [], running: [], coverage };
  const isWanted = ({ networks }: Named): boolean => network === undefined || networks.includes(network);
  const since = Date.now() - seconds * 1000;
  const recorded = connections.since(since);
  await nextTurn();
  const all = [...recorded, ...(await openConnections({ datapath, learnedNames, connections }))].filter(
    isWanted,
  );
  const seen = withoutUnansweredLookups(all).filter(({ hasRequestRules }) => !hasRequestRules);
  const checked = all.filter((each) => each.hasRequestRules && each.isAway && each.direction === 'ingress');
  const running = datapath.endpoints.list().flatMap(({ owner }) => {
    const { containerName = '', labels = [] } = owner ?? {};
    return containerName === '' ? [] : { ...namedBy(containerName, labels), containerName };
  });
  const named = await inTurns(flatMapInSteps(seen, namesNow({ learnedNames, connections })));
  return {
    seen: named,
    running: running.filter(isWanted),
    checked,
    coverage,
    site: datapath.enforcement.context.site?.() ?? [],
    ...(lookedUp && { lookups: lookedUp.since(since) }),
  };
}

/**
 * Returns the connections that are open now, one for each client, server and port. They come from connection tracking,
 * because a long-lived connection, as in a pool, may have begun before the requested time.
 */
export async function openConnections(sources: NameSources): Promise<SeenConnection[]> {
  const { datapath } = sources;
  const keyed = (await datapath.conntrack.list())
    .filter(({ replied, closing, protocol }) => replied && !closing && WITH_PORTS.has(protocol))
    .map((each) => {
      const client = isOutside(each.sourceIdentity) && !mayBePrivate(each.source) ? 'world' : each.source;
      return [`${client} ${each.destination} ${each.protocol} ${each.destinationPort}`, each] as const;
    });
  const endpointIds = new Map(
    datapath.endpoints
      .list()
      .flatMap(({ addresses, endpointId }) => addresses.map((address) => [address, endpointId])),
  );
  const names = endNameSources(sources);
  return [...new Map(keyed).values()].flatMap((connection) => {
    const { source, destination, protocol, destinationPort: port } = connection;
    const flow = {
      ...connection,
      // The endpoint number 0 stands for an end that is not a container of this host.
      sourceEndpoint: endpointIds.get(source) ?? 0,
      destinationEndpoint: endpointIds.get(destination) ?? 0,
    };
    return (['ingress', 'egress'] as const).flatMap((direction) => {
      const ends = nameEnds(names, flow, direction);
      return ends === undefined ? [] : { ...ends, direction, protocol, port, lastSeen: Date.now() };
    });
  });
}
