/**
 * Selects the parties and edges that the map of `weir ui` shows, by the user's filters: period, search, project, and
 * only denied traffic. A party is a box of the map: a service, a container, a host or an external server (party.ts).
 */
import type { api } from '../../base/core/index.ts';
import { containerParty, type Party, frameTitle, partyTitle } from './party.ts';
import type { Edge } from './edge.ts';

export interface Graph {
  /** The parties and edges are sorted, so that the layout does not depend on the order of flows. */
  parties: Party[];
  edges: Edge[];
  /** Number of running containers by party. */
  running: Map<string, number>;
  /** All projects, also those that the filter hides. */
  projects: string[];
}

export interface GraphFilter {
  /** The start of the period, for edges that are known only from flows. */
  sinceMs: number;
  /** All words must occur in a name. One that starts with `-` hides the names that have it. */
  search: string;
  /** The IDs of the parties that the user has hidden. */
  hidden?: readonly string[];
  project: string;
  onlyDenied: boolean;
}

export function endpointParty({ identity, containerName }: api.Endpoint): Party | undefined {
  return containerParty({ labels: identity.labels, containerName });
}

/** Returns the endpoints of each container; it has one on each of its networks. */
export function byContainer(endpoints: readonly api.Endpoint[]): [api.Endpoint, ...api.Endpoint[]][] {
  const found = new Map<string, [api.Endpoint, ...api.Endpoint[]]>();
  for (const each of endpoints) {
    const key = each.containerId || each.containerName || each.endpointId;
    found.set(key, [each, ...(found.get(key) ?? [])]);
  }
  return [...found.values()];
}

const byId = (a: { id: string }, b: { id: string }): number => (a.id < b.id ? -1 : 1);

/** Builds the graph for a filter, which keeps the parties that match and their peers. */
export function buildGraph(
  endpoints: readonly api.Endpoint[],
  all: Iterable<Edge>,
  filter: GraphFilter,
): Graph {
  const words = filter.search.toLowerCase().match(/\S+/g) ?? [];
  const has = (party: Party, word: string): boolean => partyTitle(party).toLowerCase().includes(word);
  const isShown = (party: Party): boolean =>
    !filter.hidden?.includes(party.id) &&
    !words.some((word) => /^-./.test(word) && has(party, word.slice(1)));
  const matches = (party: Party): boolean =>
    (filter.project === '' || frameTitle(party) === filter.project) &&
    words.every((word) => word.startsWith('-') || has(party, word));
  const containers = byContainer(endpoints).flatMap(([first]) => endpointParty(first) ?? []);
  const running = new Map<string, number>();
  for (const { id } of containers) running.set(id, (running.get(id) ?? 0) + 1);
  const recent = [...all].filter(
    (edge) => edge.hasTotals || edge.isOpen || edge.summary.lastMs >= filter.sinceMs,
  );
  const found = recent.filter(
    ({ from, to, standing }) =>
      (matches(from) || matches(to)) &&
      !(filter.onlyDenied && (standing === 'allowed' || standing === 'lifted')),
  );
  const edges = found.filter(({ from, to }) => isShown(from) && isShown(to));
  const endsOf = (list: Edge[]): Party[] => list.flatMap(({ from, to }) => [from, to]);
  const shown = [...endsOf(edges), ...(filter.onlyDenied ? [] : containers.filter(matches))].filter(isShown);
  return {
    parties: [...new Map(shown.map((party) => [party.id, party])).values()].toSorted(byId),
    edges: edges.toSorted(byId),
    running,
    projects: [
      ...new Set([...containers, ...endsOf(recent)].flatMap((party) => frameTitle(party) ?? [])),
    ].toSorted(),
  };
}
