/**
 * Lists the open connections of all hosts for the map of `weir ui`. The map otherwise draws recent traffic, and would
 * miss a connection that began long ago and is idle.
 *
 * Each agent reduces its datapath's connection table to one entry for each client, server and port. The agent that
 * serves the page collects these lists from the other hosts with a "question", a request from one agent to another.
 */
import { type api, labelWithoutCredentials } from '../base/core/index.ts';
import { labelledCluster, isCidrIdentity } from '../base/identity/index.ts';
import type { Questions } from '../cluster/index.ts';
import type { Datapath } from '../network/datapath/index.ts';
import { bpfViews } from '../network/index.ts';
import type { NetworkConfig } from '../network/settings.ts';

export const OPEN_QUESTION = 'open-connections';
/** The most connections that a host reports. The map has fewer edges than this. */
const MAX_CONNECTIONS = 5_000;

const WORLD = 'reserved:world';
/** The labels of the reserved identities, by number: see base/identity/reserved.ts. */
const ENTITIES = new Map([
  [1, 'reserved:host'],
  [2, WORLD],
  [6, 'reserved:remote-node'],
  [9, WORLD],
  [10, WORLD],
]);
const WITH_PORTS = new Set(['TCP', 'UDP', 'SCTP']);

interface Sources {
  config: NetworkConfig;
  datapath: Datapath;
  questions: Questions;
  labelsOf: (identity: number) => string[];
}

/** The containers of other hosts, by address. */
type Remotes = ReadonlyMap<string, { name: string; labels: readonly string[] }>;

function openEnd(ip: string, identity: number, remotes: Remotes): api.OpenEnd {
  const { name: containerName = '', labels = [] } = remotes.get(ip) ?? {};
  const cluster = labelledCluster(labels);
  // The web page has no list of another cluster's endpoints, so it needs the name and labels here.
  if (cluster !== undefined)
    return { ip, labels: labels.map(labelWithoutCredentials), containerName, cluster };
  const entity = isCidrIdentity(identity) ? WORLD : ENTITIES.get(identity);
  return { ip, labels: entity === undefined ? [] : [entity] };
}

/** Returns one connection for each client, server and port. All external clients count as one. */
export function openConnections(
  table: readonly api.BpfConnection[],
  remotes: Remotes = new Map(),
): api.OpenConnection[] {
  const found = new Map<string, api.OpenConnection>();
  for (const entry of table) {
    const [protocol, port] = [entry.protocol.toUpperCase(), entry.destinationPort];
    if (entry.state !== 'established' || !WITH_PORTS.has(protocol)) continue;
    const source = openEnd(entry.source, entry.sourceIdentity, remotes);
    const destination = openEnd(entry.destination, entry.destinationIdentity, remotes);
    const client = source.labels.includes(WORLD) ? WORLD : source.ip;
    found.set(`${client} ${destination.ip} ${protocol} ${port}`, { source, destination, protocol, port });
  }
  // Connections to the world and from other clusters come last, so that the limit cuts them before those between containers.
  const rank = ({ source, destination }: api.OpenConnection): number =>
    Number(destination.labels.includes(WORLD) || source.cluster !== undefined);
  return [...found.values()].toSorted((a, b) => rank(a) - rank(b)).slice(0, MAX_CONNECTIONS);
}

export async function hostConnections({ datapath, labelsOf }: Sources): Promise<api.OpenConnection[]> {
  return openConnections(await bpfViews(datapath, labelsOf).ct(), datapath.overlay.list());
}

/** Returns the open connections of this host, followed by those of the other hosts. */
export async function clusterConnections(parts: Sources): Promise<api.OpenConnections> {
  const { questions, config } = parts;
  const [own, { answers, unavailable }] = await Promise.all([
    hostConnections(parts),
    questions.askAll<api.OpenConnection[]>(OPEN_QUESTION, {}),
  ]);
  const others = Array.from(answers, ([node, connections]) => ({ node, connections }));
  return { hosts: [{ node: config.nodeName, connections: own }, ...others], unavailable };
}
