/**
 * Turns the connections that have worked into the lines of `weir protect --enforce`. They are the suggestions of
 * features/suggest, with three differences, because these rules are not edited by hand: each container is named exactly, a port is
 * allowed with all its requests, and a service with very many servers gets `internet` in place of them.
 */
import { type Steps, TCP, UDP } from '../../base/core/index.ts';
import type { SeenConnection } from '../../observe/index.ts';
import { isPeerName, splitItem } from '../../policy/index.ts';
import { exactPeer, type Seen, serviceId, suggestionsFor } from '../suggest/index.ts';
import { ALL_LOOKUPS, INTERNET, isDnsEntry, isInInternet, isPublicPeer } from './entries.ts';
import type { PolicyView } from './policy-view.ts';
import { DIRECTIONS, groupBy, hasPlainName, type Line, type Selector, selectorName } from './protection.ts';

/**
 * @limit policy | public names and addresses that `weir protect` learns for one service at a time | The service gets the
 * entry `internet` in place of them.
 */
const MAX_SERVERS = 50;
/** With more ports than these, `internet` has all ports. */
const MAX_PORTS = 8;
const DNS_PORT = 53;

export interface Learned {
  lines: Line[];
  notes: string[];
}

/** The connections of one service that still need an entry each, and the entries for the others. */
interface Summary {
  kept: SeenConnection[];
  entries: string[];
  notes?: string[];
}

const isOutbound = ({ direction, other }: SeenConnection): boolean =>
  direction === 'egress' && other === undefined;
const isQuery = (seen: SeenConnection): boolean => isOutbound(seen) && seen.port === DNS_PORT;
const isPublic = (seen: SeenConnection): boolean =>
  isOutbound(seen) && !isQuery(seen) && isPublicPeer(seen.address ?? seen.peer);

/** `sinceOf` returns from when on the connections of a service count; Infinity if it does not learn. */
export function* learn(all: Seen, view: PolicyView, sinceOf: (selector: Selector) => number): Steps<Learned> {
  const [learned, kept] = [{ lines: [], notes: [] } as Learned, [] as SeenConnection[][]];
  const lookups = groupBy(all.lookups, ({ client }) => client);
  const allow = (selector: Selector, direction: Line['direction'], entries: readonly string[]): void => {
    for (const entry of entries.flatMap(withDnsOverTcp))
      learned.lines.push({ selector, direction, action: 'allow', entry });
  };
  for (const [id, connections] of groupBy(all.seen, serviceId)) {
    const { selector } = connections[0]!;
    const since = sinceOf(selector);
    const isRecent = ({ lastSeen }: { lastSeen: number }): boolean => lastSeen >= since;
    const own = connections
      .filter((each) => isRecent(each) && hasPlainName(each.other ?? each))
      .map(({ requests: _requests, ...seen }) => seen);
    const known = view
      .list(selector, 'egress')
      .flatMap(({ action, entry }) => (action === 'allow' ? entry : []));
    const summary = summarize(own, lookups.get(id)?.filter(isRecent) ?? [], known);
    kept.push(summary.kept);
    allow(selector, 'egress', summary.entries);
    for (const note of summary.notes ?? []) learned.notes.push(`${selectorName(selector)}: ${note}`);
    yield;
  }
  for (const suggestion of yield* suggestionsFor(kept.flat(), {
    running: all.running,
    peerText: exactPeer,
  })) {
    const { matchLabels: selector } = suggestion.rule['endpointSelector'] as { matchLabels: Selector };
    for (const direction of DIRECTIONS)
      allow(
        selector,
        direction,
        suggestion[direction].map((entry) => entry.replace(/\d$/, '$&/tcp')),
      );
    learned.notes.push(...(suggestion.notes ?? []).map((note) => `${selectorName(selector)}: ${note}`));
  }
  return learned;
}

/** A client repeats a query over TCP if the answer is long, which may not have happened yet. */
function withDnsOverTcp(entry: string): string[] {
  return entry.endsWith(`:${DNS_PORT}/udp`) && !isDnsEntry(entry)
    ? [entry, entry.replace(/udp$/, 'tcp')]
    : [entry];
}

/** `known` are the entries that the service has already. */
function summarize(own: SeenConnection[], lookups: Seen['lookups'], known: readonly string[]): Summary {
  const names = lookups.filter(({ isServer, text }) => !isServer && isPeerName(text)).map(({ text }) => text);
  const servers = new Set([
    ...own.filter((each) => isPublic(each) || isQuery(each)).map(({ peer }) => peer),
    ...names,
  ]);
  for (const entry of known) servers.delete(splitItem(entry).peer);
  if (servers.size > MAX_SERVERS)
    return withInternet(own, `it has used ${servers.size} servers, so it gets the internet, but not the LAN`);
  if (known.includes(ALL_LOOKUPS)) return withInternet(own);
  const connected = own.filter((each) => isOutbound(each) && !isQuery(each) && isPeerName(each.peer));
  const listed = new Set([
    ...connected.map(({ peer }) => peer),
    ...known.filter(isDnsEntry).map((each) => splitItem(each).peer),
  ]);
  if (listed.size === 0) return { kept: own, entries: [] };
  if (
    own.some(({ foreignAnswer }) => foreignAnswer === 'addresses') ||
    own.some(({ direction, port }) => direction === 'ingress' && port === DNS_PORT)
  )
    return withInternet(
      own,
      'it serves DNS or takes addresses from servers that are not in its option dns, so it gets the internet in place of names',
    );
  // With a name in its list, a service can look up no other names than the listed ones.
  const lookedUp = [...names, ...own.flatMap(({ isLookup, peer }) => (isLookup ? peer : []))];
  return {
    kept: own.filter(({ direction, port }) => direction === 'ingress' || port !== DNS_PORT),
    entries: [
      ...lookedUp.filter((name) => !listed.has(name)),
      ...own.flatMap(({ foreignAnswer, peer }) => (foreignAnswer ? peer : [])),
    ].map((peer) => `${peer}:${DNS_PORT}/udp`),
  };
}

/** `internet` has no IPv6, so IPv6 servers keep an entry each, unless they are too many. */
function withInternet(own: readonly SeenConnection[], ...notes: string[]): Summary {
  const suffix = (protocol: number): string => ({ [TCP]: 'tcp', [UDP]: 'udp' })[protocol] ?? 'sctp';
  const ports = new Set(
    own.filter(isPublic).map(({ port, protocol }) => `${INTERNET}:${port}/${suffix(protocol)}`),
  );
  const usesDns = own.some((each) => isQuery(each) || each.address !== undefined);
  const others = own
    .filter((each) => !isQuery(each))
    .map((each) => ({ ...each, peer: each.address ?? each.peer }))
    .filter((each) => !(isPublic(each) && isInInternet(each.peer)));
  const ipv6Servers = new Set(others.filter(isPublic).map(({ peer }) => peer)).size;
  const isTooMany = ipv6Servers > MAX_SERVERS;
  if (ipv6Servers > 0)
    notes.push(
      `\`internet\` is only IPv4, so ${isTooMany ? `its ${ipv6Servers}` : 'further'} IPv6 servers are denied`,
    );
  return {
    kept: isTooMany ? others.filter((each) => !isPublic(each)) : others,
    entries: [...(ports.size > MAX_PORTS ? [INTERNET] : ports), ...(usesDns ? [ALL_LOOKUPS] : [])],
    notes,
  };
}
