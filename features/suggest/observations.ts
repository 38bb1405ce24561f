/** Collects the connections and containers of this host, for which rules are suggested. */
import type { api } from '../../base/core/index.ts';
import { type Named, namedBy, type SeenConnection } from '../../observe/index.ts';
import { isOutside } from '../../policy/index.ts';
import { endNameSources, namesNow } from './end-names.ts';
import { nameEnds } from './ends.ts';
import { withoutVainLookups } from './lookups.ts';
import type { NameSources, ObservationSources } from './sources.ts';

/** IANA numbers of TCP, UDP and SCTP. */
const WITH_PORTS = new Set([6, 17, 132]);

export interface ObservationQuery {
  network: string | undefined;
  seconds: number;
  /** Asks only for the coverage. */
  isBrief?: boolean;
}

/** Hosts of an earlier release send only the first two. */
export interface Observations {
  seen: SeenConnection[];
  running: Named[];
  /** Connections from other hosts to which rules on requests have applied. */
  checked?: SeenConnection[];
  /** As a duration, because the clocks of hosts may differ. */
  coverage?: Omit<api.ObservedTime, 'node'>;
}

/** Returns the connections and containers of this host. */
export async function collectObservations(
  { connections, datapath, learnedNames, history }: ObservationSources,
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
  const names = endNameSources(sources);
  return [...new Map(kinds).values()].flatMap((connection) => {
    const { source, destination, protocol, destinationPort: port } = connection;
    const flow = {
      ...connection,
      sourceEndpoint: numbers.get(source) ?? 0,
      destinationEndpoint: numbers.get(destination) ?? 0,
    };
    return (['ingress', 'egress'] as const).flatMap((direction) => {
      const ends = nameEnds(names, flow, direction);
      return ends === undefined ? [] : { ...ends, direction, protocol, port, lastSeen: Date.now() };
    });
  });
}
