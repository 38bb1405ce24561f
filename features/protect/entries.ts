/**
 * Tells the kinds of entries in the lists of `weir protect` apart, and turns them into the items of a rule. The entries are
 * those of the labels `weir.ingress` and `weir.egress`, which policy/declared parses.
 */
import {
  ANY_NAME as ANY_NAME_WORD,
  denialsOfText,
  type Direction,
  type EgressItem,
  internetHas,
  isPeerName,
  isPublicAddress,
  ruleOfTexts,
  selectsName,
  type Site,
  splitItem,
} from '../../policy/index.ts';
import { tryAddress } from '../../base/core/index.ts';

export const INTERNET = 'internet';
export const HIDDEN = 'hidden';
export const BROADCAST = 'broadcast';
/** Allows the lookup of every name. A list with this entry has no DNS names, which would limit it to its own DNS servers. */
export const ALL_LOOKUPS = 'world:53';
/** Allows nothing, but records that a service is known. */
export const NOTHING = 'none';

/** The end of an entry whose SNI or HTTP host is not checked. */
export const ANY_NAME = ` ${ANY_NAME_WORD}`;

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

/** Whether allowing `internet` allows a peer. Without `site`, that is only known for IPv4. */
export function isInInternet(peer: string, site: Site = []): boolean {
  return isPublicPeer(peer) && internetHas(peer.replace(/^\[(.*)\]$/, '$1'), site);
}

/** Returns the items of a rule for these entries. Throws UserError POLICY_LABEL_INVALID. */
export function toItems(
  entries: readonly string[],
  direction: Direction,
  action: 'allow' | 'deny',
): EgressItem[] {
  if (entries.length === 0) return [];
  const text = entries.join('\n');
  if (action === 'deny') return denialsOfText(text, direction);
  return (ruleOfTexts({}, { [direction]: text })[direction] ?? []).map(withQueries);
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

