/** Joins the totals of several hosts. Between two hosts, both may have counted a connection or a request. */
import type { api } from '../../base/core/index.ts';
import { isGeneratedName } from '../generated-names.ts';
import { inCluster } from '../peer-names.ts';
import { type EdgeKey, endIn, endText, parseEnd, parseKey, TAB } from './edge-key.ts';
import { addTotals, Column, noTotals } from './edge-table.ts';
import type { HostHistory } from './host-history.ts';

const MAX_FLOWS = 12;
const MAX_PATTERNS = 20;
/** These columns come from one side together. */
const GROUPS = [
  [Column.opened, Column.accepted, Column.refused],
  [Column.sent],
  [Column.received],
  [Column.drops],
  [Column.requests, Column.errors, Column.timed, Column.latencyMs],
];

interface Reports {
  key: EdgeKey;
  sides: Partial<Record<EdgeKey['side'], number[]>>;
  flows: [time: number, flow: string][];
}

/** By verdict. */
type Link = Partial<Record<api.Edge['verdict'], Reports>>;

export function linkKey({
  client,
  server,
  protocol,
  port,
}: Omit<EdgeKey, 'verdict' | 'side' | 'cause'>): string {
  return [client, server, protocol, port].join(TAB);
}

const UNNAMED = endText({ kind: 'container', name: '(unnamed)' });

/** Returns a function that makes one end of all containers with generated names that have ended. */
function endJoiner(running: ReadonlySet<string>): (end: string) => string {
  const known = new Map<string, string>();
  const join = (end: string): string => {
    const { kind, name, cluster } = parseEnd(end);
    const hasEnded = kind === 'container' && isGeneratedName(name) && !running.has(inCluster(name, cluster));
    return hasEnded ? endIn(UNNAMED, cluster) : end;
  };
  return (end) => known.get(end) ?? known.set(end, join(end)).get(end)!;
}

function reportedLinks(
  hosts: readonly Pick<HostHistory, 'rows'>[],
  join: (end: string) => string,
): Map<string, Link> {
  const links = new Map<string, Link>();
  for (const { rows } of hosts)
    for (const [text, totals, flow] of rows) {
      const key = parseKey(text);
      [key.client, key.server] = [join(key.client), join(key.server)];
      const name = linkKey(key);
      const link = links.get(name) ?? links.set(name, {}).get(name)!;
      const reports = (link[key.verdict] ??= { key, sides: {}, flows: [] });
      addTotals((reports.sides[key.side] ??= noTotals()), totals);
      if (flow !== undefined) reports.flows.push([totals[Column.lastSeen]!, flow]);
    }
  return links;
}

/** Takes the larger of the two reports. */
function edgeTotals({ sides: { client, server, '': own = noTotals() } }: Reports): number[] {
  if (client === undefined || server === undefined) {
    addTotals(own, client ?? server ?? []);
    return own;
  }
  const fuller = server.map((value, at) => Math.max(value, client[at]!));
  for (const columns of GROUPS) {
    const side = client[columns[0]!]! > server[columns[0]!]! ? client : server;
    for (const column of columns) fuller[column] = side[column]!;
  }
  addTotals(own, fuller);
  return own;
}

/** Each host knows only the verdict of its own end. The stricter one counts. */
function reconcile({ allowed, audited, denied }: Link): void {
  if (allowed === undefined) return;
  const { sides } = allowed;
  if (audited?.sides.server !== undefined && sides.server === undefined) delete sides.client;
  if (audited?.sides.client !== undefined && sides.client === undefined) delete sides.server;
  if (denied === undefined || sides.client === undefined) return;
  // what the server's host has dropped looks unanswered or refused to the client's host
  const { client, server } = sides;
  const isUsed = [Column.accepted, Column.received, Column.requests].some((column) => client[column]! > 0);
  [client[Column.opened], client[Column.refused]] = [client[Column.accepted]!, 0];
  if (server === undefined && !isUsed) delete sides.client;
}

function mergedEdge(reports: Reports, patterns: ReadonlySet<string> | undefined): api.Edge {
  const { key, flows } = reports;
  const totals = edgeTotals(reports);
  const value = (column: keyof typeof Column): number => totals[Column[column]]!;
  const edge: api.Edge = {
    client: parseEnd(key.client),
    server: parseEnd(key.server),
    protocol: key.protocol,
    verdict: key.verdict,
    lastSeen: new Date(value('lastSeen')).toISOString(),
    connections: value('accepted'),
    refused: value('refused'),
    unanswered: Math.max(0, value('opened') - value('accepted') - value('refused')),
    drops: value('drops'),
    sentBytes: value('sent'),
    receivedBytes: value('received'),
    requests: value('requests'),
    errors: value('errors'),
  };
  if (key.port !== '') edge.port = Number(key.port);
  if (value('timed') > 0) {
    edge.meanLatencyMs = Math.round((10 * value('latencyMs')) / value('timed')) / 10;
    edge.maxLatencyMs = value('maxLatencyMs');
  }
  if (patterns !== undefined && key.verdict !== 'denied' && edge.requests > 0)
    edge.patterns = [...patterns].toSorted().slice(0, MAX_PATTERNS);
  const newest = flows.toSorted(([a], [b]) => a - b).slice(-MAX_FLOWS);
  if (newest.length > 0) edge.flows = newest.map(([, flow]) => JSON.parse(flow) as api.Flow);
  return edge;
}

/** Returns the edges, sorted by client, server and port. `running` has the names of containers. */
export function mergeEdges(
  hosts: readonly Pick<HostHistory, 'rows' | 'patterns'>[],
  running: ReadonlySet<string> = new Set(),
): api.Edge[] {
  const patterns = new Map<string, Set<string>>();
  for (const [link, texts] of hosts.flatMap((host) => host.patterns))
    patterns.set(link, new Set([...(patterns.get(link) ?? []), ...texts]));
  return [...reportedLinks(hosts, endJoiner(running))]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([name, link]) => {
      reconcile(link);
      return Object.values(link)
        .filter(({ sides }) => Object.keys(sides).length > 0)
        .map((reports) => mergedEdge(reports, patterns.get(name)));
    });
}
