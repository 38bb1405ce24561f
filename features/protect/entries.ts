/**
 * The entries in the lists of `weir protect`. They are those of the labels `weir.ingress` and `weir.egress`, and three more
 * that only a policy file can express: the peer `internet` for all public IPv4 addresses, `PEER/icmp` for ping, and
 * `ANY_NAME`. Containers are always written in their exact form, such as `db@shop`, so `internet` is never one.
 */
import {
  addressFromNumber,
  addressNumber,
  type Cidr,
  cidrContains,
  cidrSize,
  parseCidr,
  prefixAround,
  tryAddress,
} from '../../base/core/index.ts';
import {
  type CidrRange,
  type Direction,
  type EgressItem,
  isPeerName,
  isPublicAddress,
  PING,
  PRIVATE_RANGES,
  ruleOfTexts,
  selectsName,
  splitItem,
} from '../../policy/index.ts';

export const INTERNET = 'internet';
/** Allows the lookup of every name. A list with this entry has no DNS names, which would limit it to its own DNS servers. */
export const ALL_LOOKUPS = 'world:53';
/** Allows nothing, but records that a service is known. */
export const NOTHING = 'none';

/** After a DNS name and its port, this word turns off the check of the SNI or the HTTP host. */
export const ANY_NAME = ' any-name';

export const isUnchecked = (entry: string): boolean => entry.endsWith(ANY_NAME);
export const isPing = (entry: string): boolean => splitItem(entry).protocol === 'icmp';
export const isInternet = (entry: string): boolean => splitItem(entry).peer === INTERNET;
/** Whether the peer of an entry is a DNS name, or a pattern of names. */
export function isDnsEntry(entry: string): boolean {
  const { peer } = splitItem(entry);
  return peer === '*' || isPeerName(peer.replaceAll(/\*+/g, 'x'));
}

/** Whether an entry is for a port of a protocol, such as `tcp`. One without a port is for all. */
export function hasPort(entry: string, port: number, protocol: string | undefined): boolean {
  const written = splitItem(entry);
  const [first = 0, last = first] = written.port?.split('-').map(Number) ?? [0, Infinity];
  return first <= port && port <= last && [undefined, protocol].includes(written.protocol);
}

/** Whether an entry with a pattern of names or a range of ports allows all that another one does. */
export function covers(wide: string, entry: string): boolean {
  const [outer, inner] = [splitItem(wide), splitItem(entry)];
  if (outer.request !== '' || inner.request !== '' || isPing(entry)) return false;
  const isName = outer.peer.includes('*') && isPeerName(inner.peer) && selectsName(outer.peer, inner.peer);
  if (isName && entry.endsWith(':53/udp')) return true;
  return (isName || outer.peer === inner.peer) && hasPort(wide, Number(inner.port), inner.protocol);
}

/** Whether an entry can cover others: it has a pattern, a range, or no protocol. */
export const isWide = (entry: string): boolean =>
  /\*|:\d+-\d+\/\w+$/.test(entry) || !/\/[a-z]+( |$)/.test(entry);

/** Whether a peer, such as `[2001:db8::1]`, is a public address. */
export function isPublicPeer(peer: string): boolean {
  const address = tryAddress(peer.replace(/^\[(.*)\]$/, '$1'));
  return address !== undefined && isPublicAddress(address);
}

/** Whether allowing `internet` allows a peer. */
export const isInInternet = (peer: string): boolean => !peer.includes(':') && isPublicPeer(peer);

function publicPart(cidr: string): CidrRange {
  const inside = PRIVATE_RANGES.filter((each) => cidrContains(parseCidr(cidr), each));
  return { cidr, except: inside.map(({ text }) => text) };
}

/**
 * The ranges of `internet`. Allowing it opens no IPv6: a site's own networks have public IPv6 addresses, and no host
 * knows all of them, such as those behind its router or a VPN.
 */
const INTERNET_RANGES = {
  allow: [publicPart('0.0.0.0/0')],
  deny: ['0.0.0.0/0', '2000::/3'].map(publicPart),
};

/** Returns the items of a rule for these entries. Throws UserError POLICY_LABEL_INVALID. */
export function toItems(
  entries: readonly string[],
  direction: Direction,
  action: 'allow' | 'deny',
): EgressItem[] {
  const parse = (list: readonly string[]): EgressItem[] =>
    list.length === 0
      ? []
      : (ruleOfTexts({}, { [direction]: list.join('\n').replaceAll(ANY_NAME, '') })[direction] ?? []);
  const isSpecial = (entry: string): boolean => isPing(entry) || isInternet(entry);
  const special = entries.filter(isSpecial).flatMap((entry) => {
    const [item = {}, ...lookups] = parse([isPing(entry) ? splitItem(entry).peer : entry]);
    const ranges = { [direction === 'egress' ? 'toCIDRSet' : 'fromCIDRSet']: INTERNET_RANGES[action] };
    const withPeer = isInternet(entry) ? { ...ranges, ...(item.toPorts && { toPorts: item.toPorts }) } : item;
    return [{ ...withPeer, ...(isPing(entry) && { icmps: [PING] }) }, ...lookups];
  });
  return [...parse(entries.filter((entry) => !isSpecial(entry))).map(withQueries), ...special];
}

/** A path in an entry allows any query. In a policy file, the pattern has to include the query. */
function withQueries(item: EgressItem): EgressItem {
  const [portRule] = item.toPorts ?? [];
  if (portRule?.rules?.http === undefined) return item;
  const http = portRule.rules.http.map(({ anyQuery, ...rule }) =>
    anyQuery ? { ...rule, path: String.raw`${rule.path}(\?.*)?` } : rule,
  );
  return { ...item, toPorts: [{ ...portRule, rules: { http } }] };
}

/** Returns the entries of a label that mean the same as one entry. A label has no exceptions, so `internet` needs many. */
export function toLabelEntries(entry: string): string[] {
  if (!isInternet(entry)) return [entry];
  return INTERNET_RANGES.allow
    .flatMap(({ cidr, except = [] }) => subtract(parseCidr(cidr), except.map(parseCidr)))
    .map(({ text }) => entry.replace(INTERNET, text));
}

function subtract(range: Cidr, holes: readonly Cidr[]): Cidr[] {
  if (holes.some((hole) => cidrContains(hole, range))) return [];
  if (!holes.some((hole) => cidrContains(range, hole))) return [range];
  const middle = addressFromNumber(addressNumber(range.address) + cidrSize(range) / 2n);
  return [range.address, middle].flatMap((start) => subtract(prefixAround(start, range.length + 1), holes));
}
