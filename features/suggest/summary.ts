/**
 * Decides what the traffic of one service stands for. It is the learner of `weir protect`, `weir policy suggest` and
 * `weir run --learn`, so the same traffic gives the same entries in all three.
 *
 * It widens as little as keeps an application working: numbered names become a pattern, the mail servers of MX records
 * become any, and a VPN client or a service with very many servers gets `internet`. Each wider entry has its reason.
 */
import { TCP, UDP } from '../../base/core/index.ts';
import type { SeenConnection } from '../../observe/index.ts';
import { isPeerName, type Site, splitItem } from '../../policy/index.ts';
import {
  ALL_LOOKUPS,
  hasPort,
  INTERNET,
  isDnsEntry,
  isInInternet,
  isInternet,
  isPublicPeer,
} from './entry-kinds.ts';
import type { Lookup } from './looked-up.ts';
import { type Entry, findPatterns, type Pattern } from './patterns.ts';

/**
 * @limit policy | public names and addresses that are learned for one service at a time | The service gets the entry
 * `internet` in place of them, unless you pass `--exact`.
 */
const MAX_SERVERS = 50;
/** With more ports than these, `internet` has all ports. */
const MAX_PORTS = 8;
/** This many addresses that were not resolved show a client that has its own list of servers. */
const MIN_PEERS = 3;
const [SMTP_PORT, DNS_PORT, OPENVPN_PORT] = [25, 53, 1194];
/** Allows the lookup of every name, and SMTP at the public addresses in the answers. */
const ANY_MAIL_SERVER: Entry = { text: '*:25/tcp', reason: 'it finds mail servers by MX records' };
const CHOOSES_SERVERS = 'it serves DNS or takes addresses from servers that are not in its option dns';

/** What the learner reads of a connection. */
export type Connection = Pick<
  SeenConnection,
  | 'direction'
  | 'peer'
  | 'protocol'
  | 'port'
  | 'other'
  | 'address'
  | 'lan'
  | 'isLookup'
  | 'foreignAnswer'
  | 'requests'
>;

/** What one service has done while it learned. */
export interface Use<Seen extends Connection> {
  own: readonly Seen[];
  lookups: readonly Pick<Lookup, 'text' | 'isServer' | 'isMail'>[];
  /** The entries that its egress has already. */
  known: readonly string[];
  site: Site;
}

export interface Summary<Seen extends Connection> {
  /** The connections that still need an entry each. */
  kept: Seen[];
  /** The egress entries for the others, and for lookups. */
  entries: Entry[];
  notes: string[];
  /** The patterns that replace names in all egress entries, by name. */
  patterns: ReadonlyMap<string, Pattern>;
}

const NO_PATTERNS: ReadonlyMap<string, Pattern> = new Map();

export const protocolText = (protocol: number): string =>
  ({ [TCP]: 'tcp', [UDP]: 'udp' })[protocol] ?? 'sctp';
const portText = ({ port, protocol }: Connection): string => `${port}/${protocolText(protocol)}`;
const isOutbound = ({ direction, other }: Connection): boolean =>
  direction === 'egress' && other === undefined;
const isQuery = (seen: Connection): boolean => isOutbound(seen) && seen.port === DNS_PORT;
const isPublic = (seen: Connection, site: Site): boolean =>
  isOutbound(seen) && !isQuery(seen) && isPublicPeer(seen.address ?? seen.peer, site);
const servesDns = ({ direction, port }: Connection): boolean => direction === 'ingress' && port === DNS_PORT;
const choosesServers = ({ own }: Use<Connection>): boolean =>
  own.some((each) => each.foreignAnswer === 'addresses' || servesDns(each));

/** With `isExact`, no entry is wider than what was used. */
export function summarize<Seen extends Connection>(given: Use<Seen>, isExact = false): Summary<Seen> {
  const all = { ...given, own: withClientRanges(given.own) };
  if (isExact) return exactly(withEntries(all, []));
  // `internet`, and a pattern for a whole port, would lift the rules on requests.
  const limited = all.own.filter((each) => isOutbound(each) && each.requests !== undefined);
  const present = withEntries(all, []);
  const wider = limited.length > 0 ? [] : [...mailEntries(present), ...vpnEntries(present)];
  const use = withEntries(present, wider);
  const names = [
    ...use.own.filter(isOutbound).map(({ peer }) => peer),
    ...use.lookups.map(({ text }) => text),
  ];
  const domains = new Set(limited.map(({ peer }) => peer.replace(/^[^.]*/, '*')));
  const patterns = new Map([...findPatterns(names)].filter(([, { text }]) => !domains.has(text)));
  const reason = limited.length > 0 ? undefined : reasonForInternet(use, patterns);
  if (reason !== undefined) return withInternet(present, reason);
  const summary = exactly(use);
  return { ...summary, entries: [...wider, ...summary.entries], patterns };
}

/** Gives the clients of the LAN their range as the peer, and keeps the hidden ones, at the ports that the internet has not used. */
function withClientRanges<Seen extends Connection>(own: readonly Seen[]): Seen[] {
  // The requests of all outside clients share one record, so its range may be that of only one of them.
  const isOfWorld = ({ direction, peer, lan, requests }: Seen): boolean =>
    direction === 'ingress' && peer === 'world' && (lan === undefined || requests !== undefined);
  const exposed = new Set(own.filter(isOfWorld).map(portText));
  return own.map((each) => {
    if (exposed.has(portText(each)))
      return each.peer === 'hidden' && each.other === undefined ? { ...each, peer: 'world' } : each;
    return each.lan === undefined ? each : { ...each, peer: each.lan.replace(/^(.*:.*)\//, '[$1]/') };
  });
}

/** Returns a use that has these entries too, without what its entries for all public servers allow. */
function withEntries<Seen extends Connection>(use: Use<Seen>, added: readonly Entry[]): Use<Seen> {
  const known = [...use.known, ...added.map(({ text }) => text)];
  const wide = known.filter((entry) => isInternet(entry) || entry === ANY_MAIL_SERVER.text);
  if (wide.length === 0) return use;
  const allows = (entry: string, each: Seen): boolean =>
    hasPort(entry, each.port, protocolText(each.protocol)) &&
    (isInternet(entry) ? isInInternet(each.address ?? each.peer, use.site) : each.address !== undefined);
  const isAllowed = (each: Seen): boolean =>
    isPublic(each, use.site) && wide.some((entry) => allows(entry, each));
  // These entries allow every lookup, so names that were only looked up need none.
  return { ...use, own: use.own.filter((each) => !isAllowed(each)), lookups: [], known };
}

function mailEntries({ own, lookups, known, site }: Use<Connection>): Entry[] {
  const isSmtp = (each: Connection): boolean =>
    isPublic(each, site) && each.protocol === TCP && each.port === SMTP_PORT;
  return own.some(isSmtp) && lookups.some(({ isMail }) => isMail) && !known.includes(ALL_LOOKUPS)
    ? [ANY_MAIL_SERVER]
    : [];
}

/** A VPN client takes the addresses of its servers from a list of its own, and uses another one at each start. */
function vpnEntries({ own, site }: Use<Connection>): Entry[] {
  const unresolved = own.filter(
    (each) =>
      isPublic(each, site) &&
      each.address === undefined &&
      (each.protocol === UDP || (each.protocol === TCP && each.port === OPENVPN_PORT)),
  );
  return [...Map.groupBy(unresolved, portText)].flatMap(([port, group]) => {
    const count = new Set(group.map(({ peer }) => peer)).size;
    const reason = `it has used ${count} public addresses on this port without a lookup, as a VPN client does`;
    return count < MIN_PEERS ? [] : internetEntry(`:${port}`, reason);
  });
}

function internetEntry(port: string, reason: string): Entry {
  return { text: INTERNET + port, reason: `${reason}; this allows every lookup too, but not the LAN` };
}

/** Returns why no list of names keeps a service working; undefined if one does. */
function reasonForInternet(use: Use<Connection>, patterns: ReadonlyMap<string, Pattern>): string | undefined {
  const used = use.own.filter((each) => isPublic(each, use.site) || isQuery(each)).map(({ peer }) => peer);
  const servers = new Set(
    [...used, ...lookedUpNames(use)].map((peer) =>
      patterns.get(peer)?.isShared === false ? patterns.get(peer)!.text : peer,
    ),
  );
  for (const entry of use.known) servers.delete(splitItem(entry).peer);
  if (servers.size > MAX_SERVERS) return `it has used ${servers.size} servers`;
  if (use.known.includes(ALL_LOOKUPS)) return 'it may ask any DNS server, so its rules have no names';
  return choosesServers(use) && listedNames(use).size > 0 ? CHOOSES_SERVERS : undefined;
}

function lookedUpNames({ lookups }: Use<Connection>): string[] {
  return lookups.filter(({ isServer, text }) => !isServer && isPeerName(text)).map(({ text }) => text);
}

/** Returns the names and patterns that the list has for its connections. */
function listedNames({ own, known }: Use<Connection>): Set<string> {
  const connected = own.filter((each) => isOutbound(each) && !isQuery(each) && isPeerName(each.peer));
  return new Set([
    ...connected.map(({ peer }) => peer),
    ...known.filter(isDnsEntry).map((each) => splitItem(each).peer),
  ]);
}

/** Keeps each connection, and adds the entries for the lookups that these do not allow. */
function exactly<Seen extends Connection>(use: Use<Seen>): Summary<Seen> {
  const [{ own }, listed] = [use, listedNames(use)];
  if (listed.size === 0 && (choosesServers(use) || !hasKnownLookups(use))) return withWholeServers(use);
  // With a name in its list, a service can look up no other names than the listed ones.
  const lookedUp = [...lookedUpNames(use), ...own.flatMap(({ isLookup, peer }) => (isLookup ? peer : []))];
  const peers = [
    ...lookedUp.filter((name) => !listed.has(name)),
    ...own.flatMap(({ foreignAnswer, peer }) => (foreignAnswer ? peer : [])),
  ];
  return {
    kept: own.filter(({ direction, port }) => direction === 'ingress' || port !== DNS_PORT),
    entries: Array.from(new Set(peers), (peer) => ({ text: `${peer}:${DNS_PORT}/udp` })),
    notes: choosesServers(use) ? [`${CHOOSES_SERVERS}, so a list of names may not keep it working`] : [],
    patterns: NO_PATTERNS,
  };
}

/**
 * Whether the names that a service has looked up can replace its DNS servers in its rules. A server in a container would have
 * to accept the host then, which forwards the queries for names.
 */
function hasKnownLookups({ own, lookups }: Use<Connection>): boolean {
  const asksContainer = own.some(
    ({ direction, other, port }) => direction === 'egress' && other !== undefined && port === DNS_PORT,
  );
  const texts = lookups.flatMap(({ isServer, text }) => (isServer ? [] : text));
  return !asksContainer && texts.length > 0 && texts.every((text) => isPeerName(text) || !text.includes('.'));
}

function withWholeServers<Seen extends Connection>({ own, known }: Use<Seen>): Summary<Seen> {
  const kept = own.filter((each) => !(isQuery(each) && known.some(isInternet)));
  const notes = kept.some((each) => isQuery(each) && each.isLookup !== true)
    ? ['its entry for port 53 lets it look up any name']
    : [];
  return { kept, entries: [], notes, patterns: NO_PATTERNS };
}

/** Replaces the public servers and all names. While the site is not known, IPv6 servers keep an entry each, unless they are too many. */
function withInternet<Seen extends Connection>({ own, site }: Use<Seen>, reason: string): Summary<Seen> {
  const isOutside = (each: Seen): boolean => isPublic(each, site);
  const ports = new Set(own.filter(isOutside).map((each) => `:${portText(each)}`));
  const others = own
    .filter((each) => !isQuery(each))
    .map((each) => ({ ...each, peer: each.address ?? each.peer }))
    .filter((each) => !(isOutside(each) && isInInternet(each.peer, site)));
  const ipv6Servers = new Set(others.filter(isOutside).map(({ peer }) => peer)).size;
  const isTooMany = ipv6Servers > MAX_SERVERS;
  const usesDns = own.some((each) => isQuery(each) || each.address !== undefined);
  const asksAnyServer = own.some((each) => each.foreignAnswer !== undefined || servesDns(each));
  const denied = isTooMany ? `its ${ipv6Servers}` : 'further';
  return {
    kept: isTooMany ? others.filter((each) => !isOutside(each)) : others,
    entries: [
      ...Array.from(ports.size > MAX_PORTS ? [''] : ports, (port) => internetEntry(port, reason)),
      ...(asksAnyServer || (usesDns && ports.size === 0)
        ? [{ text: ALL_LOOKUPS, reason: `${reason}; this allows every lookup` }]
        : []),
    ],
    notes:
      ipv6Servers === 0
        ? []
        : [
            `\`internet\` has no IPv6 on a host without a public IPv6 prefix, so ${denied} IPv6 servers are denied`,
          ],
    patterns: NO_PATTERNS,
  };
}
