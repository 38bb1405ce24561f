/** Turns the list of one service and direction into a rule. That rule never turns on default deny. */
import {
  DENY_LABEL,
  type EgressItem,
  NO_SNI,
  parseItem,
  PROTECT_LABEL,
  type Rule,
  splitItem,
  withListedNames,
} from '../../policy/index.ts';
import { covers, INTERNET, isDnsEntry, isInternet, isPing, isUnchecked, isWide, toItems } from './entries.ts';
import { hasRules, type Line, type Scope, selectorName } from './protection.ts';
import { LIST_LABEL, subjects, type Surroundings } from './subjects.ts';

/** Returns the entries of a list that have an effect now. */
export function activeEntries(
  list: readonly Line[],
  state: Scope['state'],
): { allowed: string[]; denied: string[] } {
  const having = (action: Line['action']): string[] =>
    list.flatMap((line) => (line.action === action ? line.entry : []));
  // While a service learns, the check of a name would refuse new names at the same address.
  const allowed = [
    ...having('allow').filter((entry) => hasRules({ state }) || !isDnsEntry(entry)),
    ...having('extend'),
  ];
  // Default deny does the work of a denial, and unlike a deny rule, it leaves room for a narrower allow.
  if (state === 'enforced' && !allowed.some(isInternet)) {
    const wide = allowed.filter(isWide);
    return { allowed, denied: having('deny').filter((entry) => wide.some((each) => covers(each, entry))) };
  }
  // Beside an allowed private range, a denied `world` is the rest of it.
  const hasRange = allowed.some((entry) => parseItem(splitItem(entry).peer).cidr !== undefined);
  return {
    allowed,
    denied: having('deny').map((entry) => (hasRange ? entry.replace(/^world(?=[:/])/, INTERNET) : entry)),
  };
}

/** Whether the traffic of an entry has no name in it that the proxy could check. */
const hasNoName = (entry: string): boolean => isPing(entry) || isUnchecked(entry);

/**
 * Allows handshakes without an SNI, as nginx sends them, at the addresses of learned names. Learning sees connections and
 * not their handshakes, so each of them may have had none.
 */
function namelessItems(list: readonly Line[], allowed: readonly string[]): EgressItem[] {
  const toFQDNs = list
    .filter(
      ({ decision, entry }) => decision === undefined && entry.endsWith(':443/tcp') && isDnsEntry(entry),
    )
    .flatMap(({ entry }) => (allowed.includes(entry) ? (parseItem(entry).name ?? []) : []));
  if (toFQDNs.length === 0) return [];
  return [
    {
      toFQDNs,
      toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }], serverNames: [NO_SNI], otherProtocols: true }],
    },
  ];
}

/** Keeps the check of an item, so that its traffic passes the proxy and is recorded, but lets every name pass it. */
function withAnyName(item: EgressItem): EgressItem {
  const [rule] = item.toPorts ?? [];
  if (item.toFQDNs === undefined || rule === undefined) return item;
  if (rule.serverNames !== undefined) return { ...item, toPorts: [{ ...rule, serverNames: ['*', NO_SNI] }] };
  return rule.rules?.http?.every(({ host }) => host !== undefined)
    ? { ...item, toPorts: [{ ...rule, rules: { http: [{}] } }] }
    : item;
}

export function listRule(list: readonly Line[], state: Scope['state'], surroundings: Surroundings): Rule {
  const [{ selector, direction }, { checksServerNames }] = [list[0]!, surroundings];
  const { allowed, denied } = activeEntries(list, state);
  const checked = toItems(
    allowed.filter((entry) => !hasNoName(entry)),
    direction,
    'allow',
  );
  const items = [
    ...(checksServerNames ? [...withListedNames(checked), ...namelessItems(list, allowed)] : checked),
    ...toItems(allowed.filter(hasNoName), direction, 'allow'),
  ];
  const denials = toItems(
    denied.filter((entry) => !isDnsEntry(entry)),
    direction,
    'deny',
  );
  return {
    labels: [
      `${PROTECT_LABEL}=${selectorName(selector)}`,
      `${LIST_LABEL}=${direction}`,
      ...denied.filter(isDnsEntry).map((entry) => `${DENY_LABEL}=${entry}`),
    ],
    protect: { entries: list.map(({ selector: _selector, direction: _direction, ...entry }) => entry) },
    endpointSelector: subjects(selector, direction, surroundings),
    [direction]:
      items.length === 0 ? [{}] : items.map((item) => (state === 'trial' ? withAnyName(item) : item)),
    ...(denials.length > 0 && { [`${direction}Deny`]: denials }),
    enableDefaultDeny: { [direction]: false },
  };
}
