/**
 * Tells the kinds of entries in the lists of `weir protect` apart, and turns them into the items of a rule. The entries are
 * those of the labels `weir.ingress` and `weir.egress`, which policy/declared parses.
 */
import {
  ANY_NAME as ANY_NAME_WORD,
  denialsOfText,
  type Direction,
  type EgressItem,
  isPeerName,
  ruleOfTexts,
  selectsName,
  splitItem,
} from '../../policy/index.ts';
import { hasPort } from '../suggest/index.ts';

export { ALL_LOOKUPS, hasPort, INTERNET, isDnsEntry, isInInternet, isInternet } from '../suggest/index.ts';

export const HIDDEN = 'hidden';
export const BROADCAST = 'broadcast';
/** Allows nothing, but records that a service is known. */
export const NOTHING = 'none';

/** The end of an entry whose SNI or HTTP host is not checked. */
export const ANY_NAME = ` ${ANY_NAME_WORD}`;

export const isUnchecked = (entry: string): boolean => entry.endsWith(ANY_NAME);
export const isPing = (entry: string): boolean => splitItem(entry).protocol === 'icmp';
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
