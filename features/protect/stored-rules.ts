/**
 * Stores the protection as imported rules, and reads it back from them. So it needs no store of its own: it reaches all
 * hosts, holds from a container's first packet, and is part of backups and of `weir policy revert`.
 *
 * The field `protect` of a rule is the source, and its items are derived from that. A scope has a rule for each direction,
 * which turns on default deny once the scope is enforced. A list has one rule (list-rule.ts):
 *
 *     labels: [weir:protect=shop]                   labels: [weir:list=egress, weir:protect=shop/web]
 *     protect: {scope: {state: enforced, …}}        protect: {entries: [{action: allow, entry: db@shop:5432/tcp}]}
 *     egress: [{}]                                  egress: [{toEndpoints: …, toPorts: …}]
 */
import {
  isProtectRule,
  labelValues,
  parsePolicy,
  PROTECT_LABEL,
  protectRecord,
  type Rule,
  SERVICE_LABELS,
} from '../../policy/index.ts';
import { listRule } from './list-rule.ts';
import { acceptingRules } from './new-services.ts';
import {
  DIRECTIONS,
  distinct,
  findScope,
  includes,
  type Line,
  listKey,
  type Protection,
  type Scope,
  selectorName,
  serviceKey,
} from './protection.ts';
import { type Condition, LIST_LABEL, subjects, type Surroundings } from './subjects.ts';

/** Most rules stay the same object when the policy changes. */
const knownLines = new WeakMap<Rule, Line[]>();

export function readProtection(rules: readonly Rule[]): Protection {
  const own = rules.filter(isProtectRule);
  const scopes = own.flatMap((rule): Scope | [] => {
    const { scope } = protectRecord(rule);
    return scope ? { selector: rule.endpointSelector?.matchLabels ?? {}, ...scope } : [];
  });
  return {
    scopes: distinct(scopes),
    lines: own.flatMap((rule) => knownLines.getOrInsertComputed(rule, readLines)),
  };
}

function readLines(rule: Rule): Line[] {
  const selector = rule.endpointSelector?.matchLabels ?? {};
  const direction = DIRECTIONS.find((each) => labelValues(rule.labels ?? [], LIST_LABEL).includes(each));
  if (direction === undefined) return [];
  return (protectRecord(rule).entries ?? []).map((entry) => ({ selector, direction, ...entry }));
}

/** Returns the policy with these rules of `weir protect`. Throws UserError if a policy file could not have them. */
export function withProtection(
  rules: readonly Rule[],
  protection: Protection,
  surroundings: Surroundings,
): Rule[] {
  const { scopes, lines } = protection;
  return [
    ...rules.filter((rule) => !isProtectRule(rule)),
    ...parsed([
      ...scopes.flatMap((scope) => scopeRules(scope, scopes, surroundings)),
      ...acceptingRules(protection, surroundings),
    ]),
    ...Array.from(Map.groupBy(lines, listKey).values(), (list) => knownListRule(list, scopes, surroundings)),
  ];
}

/** Other hosts parse the rules, so none may be stored that they would refuse. */
function parsed(rules: readonly Rule[]): Rule[] {
  return rules.length === 0 ? [] : parsePolicy(JSON.stringify(rules), 'the rules of weir protect');
}

function scopeRules(scope: Scope, all: readonly Scope[], surroundings: Surroundings): Rule[] {
  const { selector, isNew: _isNew, ...stored } = scope;
  const { state, services } = stored;
  const head = { labels: [`${PROTECT_LABEL}=${selectorName(selector)}`], protect: { scope: stored } };
  if (state !== 'enforced' || services?.length === 0)
    return [
      {
        ...head,
        endpointSelector: { matchLabels: selector },
        ingress: [{}],
        enableDefaultDeny: { ingress: false },
      },
    ];
  const inner = all.filter((other) => other !== scope && includes(selector, other.selector));
  const conditions = SERVICE_LABELS.flatMap((key): Condition | [] => {
    const values = inner.flatMap((other) => other.selector[key] ?? []);
    return values.length === 0 ? [] : { key, operator: 'NotIn', values };
  });
  if (services !== undefined)
    conditions.push({ key: serviceKey(selector), operator: 'In', values: services });
  return DIRECTIONS.map((direction) => ({
    ...head,
    endpointSelector: subjects(selector, direction, surroundings, conditions),
    [direction]: [{}],
  }));
}

/** The latest rule of each list and state, with the text of what it depends on. A change usually concerns one list of many. */
const knownRules = new Map<string, { source: string; rule: Rule }>();
const MAX_KNOWN = 4096;

function knownListRule(list: readonly Line[], scopes: readonly Scope[], surroundings: Surroundings): Rule {
  const state = findScope(scopes, list[0]!.selector)?.state ?? 'off';
  const [key, source] = [`${state} ${listKey(list[0]!)}`, JSON.stringify([surroundings, list])];
  const known = knownRules.get(key);
  if (known?.source === source) return known.rule;
  if (knownRules.size >= MAX_KNOWN) knownRules.clear();
  const rule = parsed([listRule(list, state, surroundings)])[0]!;
  knownRules.set(key, { source, rule });
  return rule;
}
