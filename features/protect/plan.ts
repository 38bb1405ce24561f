/**
 * Computes what a command of `weir protect` changes, without changing anything. Each command can be repeated: learning
 * leaves what is enforced as it is, unless it has an end, and enforcing adds lines only for what has been learning.
 */
import { type api, type Steps, UserError } from '../../base/core/index.ts';
import { networkLabel } from '../../base/identity/index.ts';
import { type Named, namedBy } from '../../observe/index.ts';
import { type Seen, serviceId } from '../suggest/index.ts';
import { planAddition } from './add.ts';
import { additions } from './additions.ts';
import { bridgeNotes } from './bridge-notes.ts';
import { closingPorts } from './closing-ports.ts';
import { isDnsEntry } from './entries.ts';
import { gapNotes, listedSelector } from './gaps.ts';
import { learn } from './learn.ts';
import type { PolicyView } from './policy-view.ts';
import {
  findScope,
  includes,
  isEverything,
  isPassing,
  isProtectable,
  type Known,
  type Line,
  lineView,
  type Member,
  projectSelector,
  type Protection,
  type Scope,
  type Selector,
  selectorKey,
  selectorName,
} from './protection.ts';
import { withRanges } from './widen.ts';

/** What all hosts know. */
export interface Facts {
  now: number;
  members: readonly Member[];
  /** The containers on all kinds of networks. */
  listed: readonly api.ListedContainer[];
  /** It is empty unless the request enforces. */
  seen: Seen;
  /** The lines for the pings that have passed. `seen` has only what has a port. */
  pings: readonly Line[];
  /** The open entries of the review. */
  entries: readonly { client: string; server: string; firstSeen: number }[];
}

export interface Plan {
  protection: Protection;
  scopes?: (Scope & { watchedSeconds?: number })[];
  notes?: string[];
  /** The published ports that the plan closes. */
  closes?: string[];
  /** The lines that it leaves out, because the user has confirmed a plan without them. */
  late?: Line[];
}

export const timeText = (ms: number): string => new Date(ms).toISOString();

/** Throws UserError PROTECT_NOT_FOUND. */
export function* planChange(view: PolicyView, request: api.ProtectionRequest, facts: Facts): Steps<Plan> {
  const { protection } = view;
  const known = knownContainers(protection, facts);
  const named = namedSelectors(request, protection, known, facts.listed);
  const since = timeText(facts.now);
  if (request.action === 'off') return turnOff(protection, named, since);
  if (request.action === 'remove') return removeEntries(protection, named, request.entries ?? []);
  if (request.action === 'add') {
    const { lines, scopes } = planAddition(view, { named, known, since }, request);
    const after = {
      scopes: distinct([...protection.scopes, ...scopes]),
      lines: [...protection.lines, ...lines],
    };
    return {
      scopes: distinct(scopes),
      protection: after,
      closes: closing(view, after, known, facts),
      notes: gapNotes(facts.listed, named),
    };
  }
  const targets = listTargets(protection, named, known);
  const others = findScope(protection.scopes, {}) === undefined && request.all === true;
  const plan: Plan =
    request.action === 'learn'
      ? { protection, scopes: startLearning(protection, targets, facts.now, request.seconds) }
      : yield* enforce(view, { targets, known }, request, facts);
  const scopes = [
    ...(plan.scopes ?? []),
    ...(others ? [{ selector: {}, state: 'learning', since } as const] : []),
  ];
  const notes = [...(plan.notes ?? []), ...gapNotes(facts.listed, named)];
  return {
    ...plan,
    scopes,
    notes,
    protection: { ...plan.protection, scopes: distinct([...protection.scopes, ...scopes]) },
  };
}

function namedSelectors(
  { all, names = [], action }: api.ProtectionRequest,
  protection: Protection,
  known: readonly Known[],
  listed: Facts['listed'],
): Selector[] {
  // A service that is on no weir network cannot be protected, but it can be taken out of a protected project.
  const others =
    action === 'off'
      ? listed.map((each) => ({ name: each.name, labels: [], selector: listedSelector(each) }))
      : [];
  return all === true
    ? [{}]
    : names.flatMap((name) => findSelectors(name, protection, [...known, ...others]));
}

/** Keeps the last one for each selector. */
function distinct<Item extends { selector: Selector }>(items: readonly Item[]): Item[] {
  return [...new Map(items.map((item) => [selectorKey(item.selector), item])).values()];
}

function knownContainers({ scopes }: Protection, { members, seen }: Facts): Known[] {
  const running = members.flatMap((member) => {
    const named = namedBy(member.name, member.labels);
    const isSandbox = member.labels.includes('weir:only-labels=true');
    return isProtectable(named) && !isSandbox ? { ...member, selector: named.selector } : [];
  });
  const isRunning = new Set(members.map(({ name, labels }) => serviceId(namedBy(name, labels))));
  const ended = [...Map.groupBy(seen.seen, serviceId)].flatMap(([id, connections]) => {
    const named = connections[0]!;
    if (isRunning.has(id) || !isProtectable(named) || isPassing(named)) return [];
    const scope = findScope(scopes, named.selector);
    const since = scope !== undefined && isEverything(scope.selector) ? Date.parse(scope.since) : 0;
    return connections.some(({ lastSeen }) => lastSeen >= since) ? endedContainer(named) : [];
  });
  return [...running, ...ended];
}

function endedContainer({ subject, selector, networks }: Named): Known {
  const labels = [...Object.entries(selector).map((pair) => pair.join('=')), ...networks.map(networkLabel)];
  return { name: subject, labels, selector };
}

/**
 * Returns what a name stands for. A project comes before a container of the same name, which usually is a part of it.
 * @error PROTECT_NOT_FOUND `weir protect` has got a name that is no Compose project, `PROJECT/SERVICE` or container for which
 * rules hold, or an entry that is not among its rules. `weir ps` lists the containers, and `weir protect` the rules.
 */
export function findSelectors(
  name: string,
  { scopes, lines }: Protection,
  known: readonly Known[],
): Selector[] {
  const all = [...scopes, ...known, ...lines.filter(({ action }) => action === 'allow')]
    .flatMap(({ selector }) => [{ selector }, { selector: projectSelector(selector) }])
    .filter(({ selector }) => !isEverything(selector) && selectorName(selector) === name);
  const found = distinct(all.length > 0 ? all : known.filter((each) => each.name === name));
  if (found.length > 0) return found.map(({ selector }) => selector);
  throw new UserError(
    'PROTECT_NOT_FOUND',
    `no project or container ${JSON.stringify(name)} runs where rules hold`,
    {
      hint: '`weir ps` lists the containers, and one on a bridge must first learn with `weir protect NAME`, which runs `weir bridges on`',
    },
  );
}

/** Returns the scopes that a command is about. One that the user has turned off counts only if it is named itself. */
function listTargets(
  { scopes }: Protection,
  named: readonly Selector[],
  known: readonly Known[],
): Selector[] {
  const projects = known.map(({ selector }) => ({ selector: projectSelector(selector) }));
  const inside = [...projects, ...scopes].filter(
    ({ selector }) =>
      named.some((outer) => includes(outer, selector)) && findScope(scopes, selector)?.state !== 'off',
  );
  return distinct([...named.map((selector) => ({ selector })), ...inside])
    .flatMap(({ selector }) => (isEverything(selector) ? [] : [selector]))
    .toSorted((a, b) => selectorName(a).localeCompare(selectorName(b)));
}

function startLearning(
  { scopes }: Protection,
  targets: readonly Selector[],
  now: number,
  seconds?: number,
): Scope[] {
  return targets.flatMap((selector): Scope | [] => {
    const former = findScope(scopes, selector);
    const isProtected = former !== undefined && former.state !== 'off' && !isEverything(former.selector);
    if (isProtected && seconds === undefined) return [];
    const since = former?.state === 'learning' ? former.since : timeText(now);
    return {
      selector,
      state: 'learning',
      since,
      ...(seconds !== undefined && { until: timeText(now + seconds * 1000) }),
    };
  });
}

/** Returns when a project or container that has appeared after `--all` was first seen; Infinity if it never was. */
function firstSeen(selector: Selector, entries: Facts['entries']): number {
  const name = selectorName(selector);
  const isOwn = (end: string): boolean => [name, `/${name}`].includes(end) || end.startsWith(`${name}/`);
  const own = entries.filter(({ client, server }) => isOwn(client) || isOwn(server));
  return own.reduce((first, entry) => Math.min(first, entry.firstSeen), Infinity);
}

function* enforce(
  view: PolicyView,
  { targets, known }: { targets: readonly Selector[]; known: readonly Known[] },
  { sinceSeconds, only, exact, isUnattended }: Partial<api.ProtectionRequest> & { isUnattended?: true },
  facts: Facts,
): Steps<Plan> {
  const { now, seen, pings, listed, entries } = facts;
  const { scopes: former, lines } = view.protection;
  const starts = new Map<Scope | undefined, number>();
  const scopes = targets.flatMap((selector) => {
    const { state, since = '', selector: outer = selector } = findScope(former, selector) ?? {};
    if (state === 'enforced' && sinceSeconds === undefined) return [];
    const ofLearning = state === 'learning' ? Date.parse(since) : 0;
    const start = sinceSeconds === undefined ? ofLearning : now - sinceSeconds * 1000;
    const isLater = sinceSeconds === undefined && state === 'learning' && isEverything(outer);
    const watchedMs = now - Math.max(start, isLater ? firstSeen(selector, entries) : 0);
    const watchedSeconds = Math.floor(Math.max(0, Math.min(watchedMs / 1000, seen.coveredSeconds)));
    const scope = { selector, state: 'enforced' as const, since: timeText(now), watchedSeconds };
    starts.set(scope, start);
    return scope;
  });
  const all = distinct<Scope>([...former, ...scopes]);
  const sinceOf = (selector: Selector): number => starts.get(findScope(all, selector)) ?? Infinity;
  const learned = yield* learn(seen, view, { sinceOf, isExact: exact });
  const wanted = [...(exact === true ? learned.lines : withRanges(learned.lines, listed)), ...pings];
  const shown = only && new Set(only.map(ruleText));
  const added = additions(
    view,
    wanted,
    known.filter(({ selector }) => sinceOf(selector) < Infinity),
    {
      isUnattended,
      isShown: (line) => shown?.has(ruleText(lineView(line))) ?? true,
    },
  );
  const protection = { scopes: all, lines: [...lines, ...added.lines] };
  return {
    scopes,
    protection,
    late: added.late,
    closes: closing(view, protection, known, facts),
    notes: [
      ...added.notes,
      ...learned.notes,
      ...(added.lines.some(isChecked) ? [NAME_NOTE] : []),
      ...bridgeNotes(listed, added.lines, former),
    ],
  };
}

function closing(view: PolicyView, after: Protection, known: readonly Known[], { listed }: Facts): string[] {
  const byName = new Map(known.map((each) => [each.name, each]));
  return closingPorts(
    listed,
    [view.protection, after],
    ({ name }) => byName.has(name) && !view.hasOwnRules(byName.get(name)!, 'ingress'),
  );
}

const NAME_NOTE =
  'on ports 80 and 443, a client is denied if it sends another name than it has resolved; `weir review` lists it';
const isChecked = ({ entry }: Line): boolean => isDnsEntry(entry) && /:(80|443)\/tcp$/.test(entry);

const ruleText = ({ subject, direction, entry }: api.ProtectedRule): string =>
  `${subject} ${direction} ${entry}`;

function turnOff(protection: Protection, named: readonly Selector[], since: string): Plan {
  const isNamed = ({ selector }: Scope | Line): boolean => named.some((outer) => includes(outer, selector));
  const off = ({ selector }: { selector: Selector }): Scope => ({ selector, state: 'off', since });
  const isOn = (scopes: readonly Scope[], selector: Selector): boolean =>
    (findScope(scopes, selector)?.state ?? 'off') !== 'off';
  const [ended, kept] = [
    protection.scopes.filter(isNamed),
    protection.scopes.filter((each) => !isNamed(each)),
  ];
  // Within a wider scope, "off" has to be recorded.
  const exceptions = named
    .filter((selector) => isOn(kept, selector))
    .map((selector) =>
      isOn(protection.scopes, selector) ? off({ selector }) : findScope(protection.scopes, selector)!,
    );
  return {
    protection: {
      scopes: distinct([...kept, ...exceptions]),
      lines: protection.lines.filter((line) => !isNamed(line)),
    },
    scopes: distinct([...ended, ...exceptions])
      .filter(({ selector }) => isOn(protection.scopes, selector))
      .map(off),
  };
}

function removeEntries(
  { scopes, lines }: Protection,
  named: readonly Selector[],
  entries: readonly string[],
): Plan {
  const removed = lines.filter(
    ({ selector, entry }) => entries.includes(entry) && named.some((outer) => includes(outer, selector)),
  );
  const missing = entries.find((entry) => !removed.some((line) => line.entry === entry));
  if (missing === undefined)
    return { protection: { scopes, lines: lines.filter((line) => !removed.includes(line)) } };
  throw new UserError('PROTECT_NOT_FOUND', `no rule has the entry ${JSON.stringify(missing)}`, {
    hint: 'write it as `weir protect` shows it',
  });
}

export function isDue({ until }: Line | Scope, now: number): boolean {
  return until !== undefined && Date.parse(until) <= now;
}

/** Returns the change that is due at a time: learning is enforced, and decisions are removed. A denial never ends early. */
export function* planExpiry(view: PolicyView, facts: Facts, time = facts.now): Steps<Plan> {
  const targets = view.protection.scopes
    .filter((scope) => isDue(scope, time))
    .map(({ selector }) => selector);
  const plan = yield* enforce(
    view,
    { targets, known: knownContainers(view.protection, facts) },
    { isUnattended: true },
    facts,
  );
  const lines = plan.protection.lines.filter(
    (line) => !isDue(line, line.action === 'deny' ? facts.now : time),
  );
  return { ...plan, protection: { ...plan.protection, lines } };
}
