/**
 * Turns the recorded connections of all hosts into the entries of each service, or of each container that has none.
 * `weir policy suggest` prints these, and `weir protect` stores them.
 *
 * In each direction, the connections with the same peer and port become one entry, with their requests if any were seen.
 * summary.ts decides what stands for more. Two things need care. Containers with generated names that have stopped are left
 * out, because no rule could match their next run. And a DNS name in a rule changes how all of the container's queries
 * travel, so entries for DNS are added or removed (lookups.ts).
 *
 * For example, `web` has connected to `db` on TCP port 5432, and has resolved and reached `api.example.com` on port
 * 443. It gets the egress entries `api.example.com:443/tcp` and `db:5432/tcp`, and none for port 53, because the name
 * allows its own query. `db` gets the ingress entry `web:5432/tcp`.
 */
import { type api, eachInSteps, type Steps } from '../../base/core/index.ts';
import type { Named, SeenConnection } from '../../observe/index.ts';
import type { Direction, Site } from '../../policy/index.ts';
import { isDnsEntry } from './entry-kinds.ts';
import type { Lookup } from './looked-up.ts';
import { DNS_PORT, listsNames, withForwardedQueries } from './lookups.ts';
import { goneAmong, goneNotes, lookupNotes } from './notes.ts';
import { type Entry, withPattern } from './patterns.ts';
import { serviceId } from './peers.ts';
import { findRanges } from './port-ranges.ts';
import { type RequestRules, toRequestRules } from './requests.ts';
import { protocolText, summarize, type Summary } from './summary.ts';

/** An entry with the requests that it is limited to. */
export interface Item extends Entry {
  requests?: RequestRules;
}

export type PeerText = (peer: Named, own: Named) => string;

export interface Lists extends Record<Direction, Item[]> {
  /** The wider egress entries that only the user can choose, each with its reason. */
  offers: Map<string, string>;
}

export interface LearnedService {
  named: Named;
  notes: string[];
  /** Returns its entries. `peerText` writes a peer that is a container. */
  lists: (peerText: PeerText) => Lists;
}

export interface Learning {
  /** Whether a container gets rules. */
  isWanted: (container: Named) => boolean;
  /** The containers that get rules even without a connection. */
  others?: readonly Named[];
  running?: readonly Named[] | undefined;
  lookups?: readonly Lookup[] | undefined;
  site?: Site | undefined;
  /** Whether the user has declined the wider entries. */
  isExact?: boolean | undefined;
  /** Returns the entries that the egress of a container has already. */
  knownOf?: (container: Named) => readonly string[];
  /** Returns the published ports of a container, for their ranges. */
  portsOf?: ((container: Named) => readonly api.ContainerPort[]) | undefined;
}

/** The records of one service, and what they stand for. */
interface Group {
  named: Named;
  own: SeenConnection[];
  lookups: Lookup[];
  summary: Summary<SeenConnection>;
}

export function* learnServices(seen: readonly SeenConnection[], learning: Learning): Steps<LearnedService[]> {
  const { isWanted, running = [], isExact, portsOf } = learning;
  const groups = yield* summarizeAll(seen, learning);
  // The agent forwards the queries of a service whose rules list names.
  const forwarded = new Set(
    groups.flatMap(({ named, summary: { kept, entries } }) =>
      listsNames(kept) || entries.some(({ text }) => isDnsEntry(text)) ? serviceId(named) : [],
    ),
  );
  const isForwarded = (client: Named): boolean => forwarded.has(serviceId(client));
  const [isGone, services] = [goneAmong(running), [] as LearnedService[]];
  for (const { named, own, lookups, summary } of groups) {
    if (!isWanted(named) || isGone(named)) continue;
    const withoutGonePeers = summary.kept.filter(({ other }) => other === undefined || !isGone(other));
    const kept = withForwardedQueries(withoutGonePeers, isForwarded);
    const gone = own.flatMap(({ other }) => (other && isGone(other) ? other.subject : []));
    const ofLookups = isForwarded(named) ? lookupNotes(own, lookups, isWanted) : [];
    const ports = isExact === true ? [] : (portsOf?.(named) ?? []);
    services.push({
      named,
      notes: [...summary.notes, ...goneNotes(gone), ...ofLookups],
      lists: (peerText) => toLists({ ...summary, kept }, ports, peerText),
    });
    yield;
  }
  return services;
}

function* summarizeAll(seen: readonly SeenConnection[], learning: Learning): Steps<Group[]> {
  const { others = [], site = [], isExact, knownOf } = learning;
  const byService = new Map(
    others.map((each) => [serviceId(each), { named: each, own: [] as SeenConnection[] }]),
  );
  yield* eachInSteps(seen, (each) => {
    const id = serviceId(each);
    (byService.get(id) ?? byService.set(id, { named: each, own: [] }).get(id)!).own.push(each);
  });
  const [byClient, groups] = [Map.groupBy(learning.lookups ?? [], ({ client }) => client), [] as Group[]];
  for (const [id, { named, own }] of byService) {
    const lookups = byClient.get(id) ?? [];
    const summary = summarize({ own, lookups, known: knownOf?.(named) ?? [], site }, isExact);
    groups.push({ named, own, lookups, summary });
    yield;
  }
  return groups;
}

function toLists(
  { kept, entries, patterns }: Summary<SeenConnection>,
  ports: readonly api.ContainerPort[],
  peerText: PeerText,
): Lists {
  const { ingress = [], egress = [] } = Object.groupBy(kept, ({ direction }) => direction);
  const offers = new Map<string, string>();
  // A container as the client would need a range in its own rules too, and a range has no rules on requests.
  const whole = toItems(
    ingress.filter(({ other }) => other === undefined),
    peerText,
  ).filter(({ requests }) => !requests);
  const ranges = findRanges(
    whole.map(({ text }) => text),
    ports,
  );
  return {
    ingress: distinct(toItems(ingress, peerText).map((item) => ranges.get(item.text) ?? item)),
    egress: distinct(
      [...toItems(egress, peerText), ...entries].map((item) => withPattern(item, patterns, offers)),
    ),
    offers,
  };
}

/** Returns the items sorted, and each once. A client repeats a query over TCP if the answer is long, so that is added. */
function distinct(items: readonly Item[]): Item[] {
  const overTcp = items.flatMap(({ text }) =>
    text.endsWith(`:${DNS_PORT}/udp`) && !isDnsEntry(text) && !text.startsWith('broadcast:')
      ? { text: text.replace(/udp$/, 'tcp') }
      : [],
  );
  const byText = new Map([...overTcp, ...items].map((item) => [item.text, item]));
  return [...byText.keys()].toSorted().map((text) => byText.get(text)!);
}

/**
 * Removes the connections that other items of the same direction make unnecessary. A name in a label allows its own DNS
 * queries, so port 53 then needs no item. Without any name, port 53 stays and allows queries for all names.
 */
function neededAmong(connections: readonly SeenConnection[]): SeenConnection[] {
  if (!listsNames(connections)) return connections.filter(({ isLookup }) => isLookup !== true);
  const others = connections.filter(({ port }) => port !== DNS_PORT);
  const listed = new Set(others.map(({ peer }) => peer));
  return [...others, ...connections.filter(({ isLookup, peer }) => isLookup === true && !listed.has(peer))];
}

function toItems(connections: readonly SeenConnection[], peerText: PeerText): Item[] {
  const groups = Map.groupBy(
    neededAmong(connections),
    (each) =>
      `${each.other ? peerText(each.other, each) : each.peer}:${each.port}/${protocolText(each.protocol)}`,
  );
  return Array.from(groups, ([text, group]) => {
    const requests = toRequestRules(group);
    return { text, ...(requests && { requests }) };
  });
}
