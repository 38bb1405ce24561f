/**
 * Turns the connections that have worked into the lines of `weir protect --enforce`. They are the suggestions of
 * features/suggest, with some differences, because these rules are not edited by hand: each container is named exactly, a
 * port is allowed with all its requests, clients of the LAN do not open a port to the internet, and what an application
 * has used may stand for more (widen.ts). A service with very many servers gets `internet` in place of them.
 */
import { type Steps, TCP, UDP } from '../../base/core/index.ts';
import type { SeenConnection } from '../../observe/index.ts';
import { isPeerName, splitItem } from '../../policy/index.ts';
import { exactPeer, type Seen, serviceId, suggestionsFor } from '../suggest/index.ts';
import { ALL_LOOKUPS, INTERNET, isDnsEntry, isInInternet, isPublicPeer } from './entries.ts';
import type { PolicyView } from './policy-view.ts';
import {
  DIRECTIONS,
  hasPlainName,
  type Line,
  type Selector,
  selectorKey,
  selectorName,
} from './protection.ts';
import { ANY_MAIL_SERVER, findPatterns, type Pattern, withPattern } from './widen.ts';

/**
 * @limit policy | public names and addresses that `weir protect` learns for one service at a time | The service gets the
 * entry `internet` in place of them.
 */
const MAX_SERVERS = 50;
/** With more ports than these, `internet` has all ports. */
const MAX_PORTS = 8;
const [SMTP_PORT, DNS_PORT] = [25, 53];

export interface Learned {
  lines: Line[];
  notes: string[];
}

/** The connections of one service that still need an entry each, and the entries for the others. */
interface Summary {
  kept: SeenConnection[];
  entries: string[];
  notes?: string[];
  /** The patterns that replace its names. */
  patterns?: ReadonlyMap<string, Pattern>;
  sendsMail?: boolean;
}

const isOutbound = ({ direction, other }: SeenConnection): boolean =>
  direction === 'egress' && other === undefined;
const isQuery = (seen: SeenConnection): boolean => isOutbound(seen) && seen.port === DNS_PORT;
const isPublic = (seen: SeenConnection): boolean =>
  isOutbound(seen) && !isQuery(seen) && isPublicPeer(seen.address ?? seen.peer);

export interface LearnOptions {
  /** Returns from when on the connections of a service count; Infinity if it does not learn. */
  sinceOf: (selector: Selector) => number;
  /** Whether the user has declined patterns of names, and mail to any server. */
  isExact?: boolean | undefined;
}

/** What one service has done while it learned. `known` are the entries that its egress has already. */
interface Use {
  own: SeenConnection[];
  lookups: Seen['lookups'];
  known: readonly string[];
}

export function* learn(
  all: Seen,
  view: PolicyView,
  { sinceOf, isExact = false }: LearnOptions,
): Steps<Learned> {
  const [learned, kept] = [{ lines: [], notes: [] } as Learned, [] as SeenConnection[][]];
  const lookups = Map.groupBy(all.lookups, ({ client }) => client);
  const [patterns, offers] = [new Map<string, Summary['patterns']>(), new Set<string>()];
  const allow = (
    selector: Selector,
    direction: Line['direction'],
    entries: readonly string[],
    reason?: string,
  ): void => {
    for (const entry of entries.flatMap(withDnsOverTcp)) {
      const line: Line = {
        selector,
        direction,
        action: 'allow',
        entry,
        ...(reason !== undefined && { reason }),
      };
      learned.lines.push(withPattern(line, patterns.get(selectorKey(selector)), offers));
    }
  };
  for (const [id, connections] of Map.groupBy(all.seen, serviceId)) {
    const { selector } = connections[0]!;
    const since = sinceOf(selector);
    const isRecent = ({ lastSeen }: { lastSeen: number }): boolean => lastSeen >= since;
    const own = connections
      .filter((each) => isRecent(each) && hasPlainName(each.other ?? each))
      .map(({ requests: _requests, ...seen }) => seen);
    const known = view
      .list(selector, 'egress')
      .flatMap(({ action, entry }) => (action === 'allow' ? entry : []));
    const use = { own: withLanClients(own), lookups: lookups.get(id)?.filter(isRecent) ?? [], known };
    const summary = isExact ? summarize(use) : summarizeWidely(use);
    kept.push(summary.kept);
    patterns.set(selectorKey(selector), summary.patterns);
    allow(selector, 'egress', summary.entries);
    if (summary.sendsMail)
      allow(selector, 'egress', [ANY_MAIL_SERVER], 'it finds mail servers by MX records');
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
  return { ...learned, notes: [...learned.notes, ...offers] };
}

/** Gives the clients of the LAN their range as the peer, at the ports that the internet has not used. */
function withLanClients(own: readonly SeenConnection[]): SeenConnection[] {
  const portOf = ({ protocol, port }: SeenConnection): string => `${protocol} ${port}`;
  const isOfWorld = ({ direction, peer, lan }: SeenConnection): boolean =>
    direction === 'ingress' && peer === 'world' && lan === undefined;
  const exposed = new Set(own.filter(isOfWorld).map(portOf));
  return own.map((each) =>
    each.lan === undefined || exposed.has(portOf(each))
      ? each
      : { ...each, peer: each.lan.replace(/^(.*:.*)\//, '[$1]/') },
  );
}

/** A client repeats a query over TCP if the answer is long, which may not have happened yet. */
function withDnsOverTcp(entry: string): string[] {
  return entry.endsWith(`:${DNS_PORT}/udp`) && !isDnsEntry(entry)
    ? [entry, entry.replace(/udp$/, 'tcp')]
    : [entry];
}

/** Like `summarize`, but numbered names count as their pattern, and all mail servers as one. */
function summarizeWidely({ own, lookups, known }: Use): Summary {
  const isSmtp = (each: SeenConnection): boolean =>
    isPublic(each) && each.protocol === TCP && each.port === SMTP_PORT;
  const sendsMail = own.some(isSmtp) && lookups.some(({ isMail }) => isMail) && !known.includes(ALL_LOOKUPS);
  // That entry allows every lookup, so names that were only looked up need none.
  const use = sendsMail
    ? { own: own.filter((each) => !isSmtp(each)), lookups: [], known: [...known, ANY_MAIL_SERVER] }
    : { own, lookups, known };
  const patterns = findPatterns([
    ...use.own.filter(isOutbound).map(({ peer }) => peer),
    ...use.lookups.map(({ text }) => text),
  ]);
  const summary = summarize(use, patterns);
  if (!summary.entries.includes(ALL_LOOKUPS)) return { ...summary, patterns, sendsMail };
  return sendsMail ? withInternet(own, ...(summary.notes ?? [])) : summary;
}

function summarize({ own, lookups, known }: Use, patterns?: ReadonlyMap<string, Pattern>): Summary {
  const names = lookups.filter(({ isServer, text }) => !isServer && isPeerName(text)).map(({ text }) => text);
  const peers = [...own.filter((each) => isPublic(each) || isQuery(each)).map(({ peer }) => peer), ...names];
  const servers = new Set(
    peers.map((peer) => (patterns?.get(peer)?.isShared === false ? patterns.get(peer)!.text : peer)),
  );
  for (const entry of known) servers.delete(splitItem(entry).peer);
  if (servers.size > MAX_SERVERS)
    return withInternet(own, `it has used ${servers.size} servers, so it gets the internet, but not the LAN`);
  if (known.includes(ALL_LOOKUPS)) return withInternet(own);
  const connected = own.filter((each) => isOutbound(each) && !isQuery(each) && isPeerName(each.peer));
  const listed = new Set([
    ...connected.map(({ peer }) => peer),
    ...known.filter(isDnsEntry).map((each) => splitItem(each).peer),
  ]);
  const choosesServers = own.some(
    ({ foreignAnswer, direction, port }) =>
      foreignAnswer === 'addresses' || (direction === 'ingress' && port === DNS_PORT),
  );
  if (listed.size === 0 && (choosesServers || !hasKnownLookups(own, lookups))) return withWholeServers(own);
  if (choosesServers)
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

/**
 * Whether the names that a service has looked up can replace its DNS servers in its rules. A server in a container would have
 * to accept the host then, which forwards the queries for names.
 */
function hasKnownLookups(own: readonly SeenConnection[], lookups: Seen['lookups']): boolean {
  const asksContainer = own.some(
    ({ direction, other, port }) => direction === 'egress' && other !== undefined && port === DNS_PORT,
  );
  const texts = lookups.flatMap(({ isServer, text }) => (isServer ? [] : text));
  return !asksContainer && texts.length > 0 && texts.every((text) => isPeerName(text) || !text.includes('.'));
}

function withWholeServers(own: SeenConnection[]): Summary {
  const notes = own.some((each) => isQuery(each) && each.isLookup !== true)
    ? ['its entry for port 53 lets it look up any name']
    : [];
  return { kept: own, entries: [], notes };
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
