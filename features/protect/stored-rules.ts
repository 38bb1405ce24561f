/**
 * Stores the protection as imported rules, and reads it back from them. So it needs no store of its own: it reaches all
 * hosts, holds from a container's first packet, and is part of backups and of `weir policy revert`.
 *
 * The `description` of a rule is the source, and its items are derived from that. A scope has a rule for each direction,
 * which turns on default deny once the scope is enforced. A list has one rule, which never does:
 *
 *     labels: [weir:protect=shop]                        labels: [weir:list=egress, weir:protect=shop/web]
 *     description: enforced since 2026-03-01T10:00:00Z   description: |
 *     egress: [{}]                                         allow db@shop:5432/tcp
 *                                                          allow api.example:443/tcp #3f9c02ab71 until 2026-03-02T…
 *
 * Both select only containers without the label for their direction, so a label takes over as soon as it appears.
 */
import {
  DENY_LABEL,
  type Direction,
  type EgressItem,
  isProtectRule,
  type LabelSelector,
  labelValues,
  NO_SNI,
  parseItem,
  parsePolicy,
  PROTECT_LABEL,
  type Rule,
  SERVICE_LABELS,
  splitItem,
  withListedNames,
} from '../../policy/index.ts';
import { covers, INTERNET, isDnsEntry, isInternet, isPing, isUnchecked, isWide, toItems } from './entries.ts';
import {
  DIRECTIONS,
  findScope,
  includes,
  type Line,
  listKey,
  type Protection,
  type Scope,
  type Selector,
  selectorKey,
  selectorName,
} from './protection.ts';

/** What the rules depend on besides the protection. */
export interface Surroundings {
  /** Whether labels have their full effect. Otherwise a label must not lift the protection. */
  hasLabels: boolean;
  checksServerNames: boolean;
}

const LIST_LABEL = 'weir:list';
const SCOPE = /^(learning|enforced|off) since (\S+)(?: until (\S+))?$/;
const LINE = /^(allow|extend|deny|ignore) (.+?)(?: #(\w+))?(?: until (\S+))?$/;

export const labelKey = (direction: Direction): string => `container:weir.${direction}`;

export function readProtection(rules: readonly Rule[]): Protection {
  const [scopes, lines] = [new Map<string, Scope>(), [] as Line[]];
  for (const { labels = [], description = '', endpointSelector } of rules.filter(isProtectRule)) {
    const selector = endpointSelector?.matchLabels ?? {};
    const direction = DIRECTIONS.find((each) => labelValues(labels, LIST_LABEL).includes(each));
    const [, state, since, until] = SCOPE.exec(description) ?? [];
    if (since !== undefined)
      scopes.set(selectorKey(selector), {
        selector,
        state: state as Scope['state'],
        since,
        ...(until && { until }),
      });
    if (direction !== undefined)
      lines.push(...description.split('\n').flatMap((text) => readLine(text, selector, direction)));
  }
  return { scopes: [...scopes.values()], lines };
}

function readLine(text: string, selector: Selector, direction: Direction): Line[] {
  const [, action, entry, decision, until] = LINE.exec(text) ?? [];
  if (entry === undefined) return [];
  return [
    {
      selector,
      direction,
      action: action as Line['action'],
      entry,
      ...(decision && { decision }),
      ...(until && { until }),
    },
  ];
}

const untilText = ({ until }: Line | Scope): string => (until === undefined ? '' : ` until ${until}`);

export function lineText(line: Line): string {
  return `${line.action} ${line.entry}${line.decision === undefined ? '' : ` #${line.decision}`}${untilText(line)}`;
}

/** Returns the policy with these rules of `weir protect`. Throws UserError if a policy file could not have them. */
export function withProtection(
  rules: readonly Rule[],
  { scopes, lines }: Protection,
  surroundings: Surroundings,
): Rule[] {
  const own = [
    ...scopes.flatMap((scope) => scopeRules(scope, scopes, surroundings)),
    ...Array.from(Map.groupBy(lines, listKey).values(), (list) => knownListRule(list, scopes, surroundings)),
  ];
  // Other hosts parse the rules, so none may be stored that they would refuse.
  const parsed = own.length === 0 ? [] : parsePolicy(JSON.stringify(own), 'the rules of weir protect');
  return [...rules.filter((rule) => !isProtectRule(rule)), ...parsed];
}

function subjects(
  matchLabels: Selector,
  direction: Direction,
  { hasLabels }: Surroundings,
  excepted: readonly Scope[] = [],
): LabelSelector {
  const matchExpressions: LabelSelector['matchExpressions'] = SERVICE_LABELS.flatMap((key) => {
    const values = excepted.flatMap(({ selector }) => selector[key] ?? []);
    return values.length === 0 ? [] : { key, operator: 'NotIn', values };
  });
  if (hasLabels && !(labelKey(direction) in matchLabels))
    matchExpressions.push({ key: labelKey(direction), operator: 'DoesNotExist' });
  return { matchLabels, ...(matchExpressions.length > 0 && { matchExpressions }) };
}

function scopeRules(scope: Scope, all: readonly Scope[], surroundings: Surroundings): Rule[] {
  const { selector, state, since } = scope;
  const head = {
    labels: [`${PROTECT_LABEL}=${selectorName(selector)}`],
    description: `${state} since ${since}${untilText(scope)}`,
  };
  if (state !== 'enforced')
    return [
      {
        ...head,
        endpointSelector: { matchLabels: selector },
        ingress: [{}],
        enableDefaultDeny: { ingress: false },
      },
    ];
  const inner = all.filter((other) => other !== scope && includes(selector, other.selector));
  return DIRECTIONS.map((direction) => ({
    ...head,
    endpointSelector: subjects(selector, direction, surroundings, inner),
    [direction]: [{}],
  }));
}

/** Returns the entries of a list that have an effect now. */
export function activeEntries(
  list: readonly Line[],
  isEnforced: boolean,
): { allowed: string[]; denied: string[] } {
  const having = (action: Line['action']): string[] =>
    list.flatMap((line) => (line.action === action ? line.entry : []));
  // While a service learns, the check of a name would refuse new names at the same address.
  const allowed = [
    ...having('allow').filter((entry) => isEnforced || !isDnsEntry(entry)),
    ...having('extend'),
  ];
  // Default deny does the work of a denial, and unlike a deny rule, it leaves room for a narrower allow.
  if (isEnforced && !allowed.some(isInternet)) {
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

/** The latest rule of each list, with the text of what it depends on. A change usually concerns one list of many. */
const knownRules = new Map<string, { source: string; rule: Rule }>();
const MAX_KNOWN = 4096;

function knownListRule(list: readonly Line[], scopes: readonly Scope[], surroundings: Surroundings): Rule {
  const [key, isEnforced] = [listKey(list[0]!), findScope(scopes, list[0]!.selector)?.state === 'enforced'];
  const source = JSON.stringify([isEnforced, surroundings, list[0]!.selector, list.map(lineText)]);
  const known = knownRules.get(key);
  if (known?.source === source) return known.rule;
  if (knownRules.size >= MAX_KNOWN) knownRules.clear();
  const rule = listRule(list, isEnforced, surroundings);
  knownRules.set(key, { source, rule });
  return rule;
}

function listRule(list: readonly Line[], isEnforced: boolean, surroundings: Surroundings): Rule {
  const [{ selector, direction }, { checksServerNames }] = [list[0]!, surroundings];
  const { allowed, denied } = activeEntries(list, isEnforced);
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
    description: list.map(lineText).join('\n'),
    endpointSelector: subjects(selector, direction, surroundings),
    [direction]: items.length > 0 ? items : [{}],
    ...(denials.length > 0 && { [`${direction}Deny`]: denials }),
    enableDefaultDeny: { [direction]: false },
  };
}
