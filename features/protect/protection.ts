/**
 * The state of `weir protect`: which containers learn or are restricted, and what each may do.
 *
 * Everything is keyed by a "selector", the labels that its containers have. That of a service contains that of its project,
 * and the empty one stands for all containers. The most specific scope decides. For example, with the scopes `*` (learning),
 * `shop` (enforced) and `shop/vpn` (off), the other services of shop are restricted, and a new project learns. So does a
 * service that shop did not have when it was enforced (new-services.ts).
 */
import type { api } from '../../base/core/index.ts';
import { NAME_LABEL, SERIES_LABEL } from '../../base/identity/index.ts';
import { isGeneratedName, isPod, type Named } from '../../observe/index.ts';
import {
  type Direction,
  PROJECT_LABEL,
  type ProtectEntry,
  type ProtectScope,
  SERVICE_LABELS,
  STACK_LABEL,
} from '../../policy/index.ts';

export type Selector = Readonly<Record<string, string>>;

export interface Scope extends ProtectScope {
  selector: Selector;
  /** Set for a new service, whose scope is not stored. */
  isNew?: true;
}

/** One line in the list of a service or container, such as "allow db@shop:5432/tcp". */
export interface Line extends ProtectEntry {
  selector: Selector;
  direction: Direction;
}

export interface Protection {
  scopes: readonly Scope[];
  lines: readonly Line[];
}

/** A running container with its identity labels. */
export interface Member {
  name: string;
  labels: readonly string[];
}

/** A container that runs, or that has run while it was learning. */
export interface Known extends Member {
  selector: Selector;
}

export const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];
const PROJECT_KEYS = [PROJECT_LABEL, STACK_LABEL];
const NAME_KEYS = [...PROJECT_KEYS, ...SERVICE_LABELS, SERIES_LABEL, NAME_LABEL];

/** Returns `shop`, `shop/web`, the name of a container or series, or `*`. */
export function selectorName(selector: Selector): string {
  return NAME_KEYS.flatMap((key) => selector[key] ?? []).join('/') || '*';
}

/** All lines of a list share one selector, and each change of the rules needs the key of every line. */
const selectorKeys = new WeakMap<Selector, string>();

export function selectorKey(selector: Selector): string {
  const key = selectorKeys.get(selector) ?? JSON.stringify(selector, Object.keys(selector).toSorted());
  selectorKeys.set(selector, key);
  return key;
}

export function includes(outer: Selector, inner: Selector): boolean {
  return Object.keys(outer).every((key) => inner[key] === outer[key]);
}

export function isEverything(selector: Selector): boolean {
  return Object.keys(selector).length === 0;
}

/** Returns the selector of a service's project. Any other selector is returned as it is. */
export function projectSelector(selector: Selector): Selector {
  const key = PROJECT_KEYS.find((each) => each in selector);
  return key === undefined ? selector : { [key]: selector[key]! };
}

export function isProject(selector: Selector): boolean {
  return Object.keys(selector).length === 1 && PROJECT_KEYS.some((key) => key in selector);
}

/** Returns the key of the label that names the services of a project or stack. */
export function serviceKey(selector: Selector): string {
  return SERVICE_LABELS[STACK_LABEL in selector ? 1 : 0];
}

/** Returns the names of those services among the items that are in a project. */
export function servicesIn(project: Selector, items: readonly { selector: Selector }[]): string[] {
  const key = serviceKey(project);
  return [...new Set(items.flatMap(({ selector }) => (includes(project, selector) && selector[key]) || []))];
}

export function findScope(scopes: readonly Scope[], selector: Selector): Scope | undefined {
  const size = (scope: Scope): number => Object.keys(scope.selector).length;
  const found = scopes
    .filter((scope) => includes(scope.selector, selector))
    .toSorted((a, b) => size(b) - size(a))[0];
  if (found?.services === undefined || !hasRules(found)) return found;
  const key = serviceKey(found.selector);
  const service = selector[key];
  if (service === undefined || found.services.includes(service)) return found;
  const { learnedSince: since = found.since, autoSeconds } = found;
  return {
    selector: { [key]: service, ...found.selector },
    state: 'learning',
    since,
    isNew: true,
    ...(autoSeconds && { autoSeconds }),
  };
}

/** Whether a scope is past learning. */
export function hasRules(scope: Pick<Scope, 'state'> | undefined): boolean {
  return scope?.state === 'enforced' || scope?.state === 'trial';
}

/** Keeps the last one for each selector. */
export function distinct<Item extends { selector: Selector }>(items: readonly Item[]): Item[] {
  return [...new Map(items.map((item) => [selectorKey(item.selector), item])).values()];
}

export const timeText = (ms: number): string => new Date(ms).toISOString();

/** Whether an entry can name a container. A service label that is written by hand could contain a second entry. */
export function hasPlainName(named: Named): boolean {
  return isPod(named) || Object.values(named.selector).every((value) => /^[-\w.]+$/.test(value));
}

/** Whether rules can be kept for a container. Pods have NetworkPolicies, and other clusters have their own rules. */
export function isProtectable(named: Named): boolean {
  return hasPlainName(named) && named.cluster === undefined && !isPod(named);
}

/** Whether Docker has generated a container's name, so that its next run will have another. */
export function isPassing({ isService, subject }: Named): boolean {
  return !isService && isGeneratedName(subject);
}

export function containerState({ scopes }: Protection, named: Named): Scope['state'] {
  const scope = isProtectable(named) ? findScope(scopes, named.selector) : undefined;
  return scope === undefined || (isEverything(scope.selector) && isPassing(named)) ? 'off' : scope.state;
}

/** Returns what is the same for all lines of one list. */
export function listKey({ selector, direction }: Pick<Line, 'selector' | 'direction'>): string {
  return `${selectorKey(selector)} ${direction}`;
}

export function lineKey(line: Line): string {
  return `${listKey(line)} ${line.entry}`;
}

export function scopeView({
  selector,
  services: _services,
  learnedSince: _learnedSince,
  isNew: _isNew,
  ...scope
}: Scope): api.ProtectedScope {
  return { name: selectorName(selector), ...scope };
}

export function lineView({ selector, ...line }: Line): api.ProtectedRule {
  return { subject: selectorName(selector), ...line };
}
