/** Plans the end of a learning: the lines for what was seen, and the state `enforced`, or `trial`, which denies nothing. */
import type { api, Steps } from '../../base/core/index.ts';
import { additions } from './additions.ts';
import { bridgeNotes } from './bridge-notes.ts';
import { closingPorts } from './closing-ports.ts';
import { isDnsEntry } from './entries.ts';
import { listedSelector, startOf } from './gaps.ts';
import { entriesOf, type Facts } from './known.ts';
import { learn } from './learn.ts';
import { siblingLines } from './new-services.ts';
import { withReasons } from './reasons.ts';
import type { PolicyView } from './policy-view.ts';
import {
  distinct,
  findScope,
  hasRules,
  projectSelector,
  includes,
  isEverything,
  isProject,
  type Known,
  type Line,
  lineView,
  type Protection,
  type Scope,
  type Selector,
  selectorKey,
  servicesIn,
  timeText,
} from './protection.ts';
import { withRanges } from './widen.ts';

export interface Plan {
  protection: Protection;
  scopes?: (Scope & { watchedSeconds?: number })[];
  notes?: string[];
  /** The published ports that the plan closes. */
  closes?: string[];
  /** The lines that it leaves out, because the user has confirmed a plan without them, or only the review adds them. */
  late?: Line[];
}

export interface EnforceOptions extends Pick<api.ProtectionRequest, 'sinceSeconds' | 'only' | 'exact'> {
  state: 'trial' | 'enforced';
  /** Set if no one reads the plan: the time of `--for` is over, or `--auto` takes a step. */
  unattended?: 'for' | 'auto';
}

interface Step {
  scope: NonNullable<Plan['scopes']>[number];
  /** From when on its connections are learned; Infinity if none are. */
  start: number;
}

/** A trial adds nothing when it is enforced: what it has seen beyond its rules is in the review. */
function learningStart(former: Scope | undefined, now: number, sinceSeconds: number | undefined): number {
  if (sinceSeconds !== undefined) return now - sinceSeconds * 1000;
  if (former === undefined || former.state === 'off') return 0;
  return former.state === 'learning' ? Date.parse(former.since) : Infinity;
}

/** A project or service that has appeared later has been watched only since its first connection. */
function watchedSeconds(
  selector: Selector,
  former: Scope | undefined,
  start: number,
  { now, entries, seen }: Facts,
): number {
  const isInherited =
    former?.state === 'learning' &&
    Date.parse(former.since) === start &&
    (former.isNew ?? isEverything(former.selector));
  const first = isInherited ? Math.min(...entriesOf(selector, entries).map(({ firstSeen }) => firstSeen)) : 0;
  return Math.floor(Math.max(0, Math.min((now - Math.max(start, first)) / 1000, seen.coveredSeconds)));
}

/** Whether all running containers of a service have started before a time. */
function predates(selector: Selector, time: number, { listed }: Facts): boolean {
  const own = listed.filter((each) => includes(selector, listedSelector(each)));
  return own.length > 0 && own.every((each) => startOf(each) < time);
}

/** A service that is new to a project stays so, unless the project learns from its connections now. */
function servicesOf(
  project: Selector,
  former: Scope | undefined,
  { lines, present }: Record<'lines' | 'present', readonly { selector: Selector }[]>,
  start: number,
): Pick<Scope, 'services' | 'learnedSince'> {
  const added = start < Infinity || former?.services === undefined ? servicesIn(project, present) : [];
  const services = [...new Set([...(former?.services ?? servicesIn(project, lines)), ...added])].toSorted();
  const learnedSince = start === Infinity ? (former?.learnedSince ?? former?.since) : undefined;
  return { services, ...(learnedSince && { learnedSince }) };
}

function findSteps(
  { scopes, lines }: Protection,
  { targets, known }: Targets,
  { state, sinceSeconds, unattended }: EnforceOptions,
  facts: Facts,
): Step[] {
  const present = [...known, ...facts.listed.map((each) => ({ selector: listedSelector(each) }))];
  return targets.flatMap((selector): Step | [] => {
    const former = findScope(scopes, selector);
    // A trial that the user asks for stays a trial.
    const { autoSeconds } = (state === 'trial' && unattended === undefined ? undefined : former) ?? {};
    if (former?.state === state && sinceSeconds === undefined && former.autoSeconds === autoSeconds)
      return [];
    const start = learningStart(former, facts.now, sinceSeconds);
    const scope: Step['scope'] = {
      selector,
      state,
      since: timeText(facts.now),
      ...(autoSeconds && { autoSeconds }),
    };
    if (start < Infinity) scope.watchedSeconds = watchedSeconds(selector, former, start, facts);
    if (isProject(selector)) Object.assign(scope, servicesOf(selector, former, { lines, present }, start));
    return { scope, start };
  });
}

interface Targets {
  targets: readonly Selector[];
  known: readonly Known[];
}

export function* enforce(
  view: PolicyView,
  about: Targets,
  options: EnforceOptions,
  facts: Facts,
): Steps<Plan> {
  const [{ known }, { only, exact, unattended }, { seen, pings, listed }] = [about, options, facts];
  const steps = findSteps(view.protection, about, options, facts);
  if (unattended === 'auto' && options.state === 'trial')
    for (const { scope, start } of steps)
      if (predates(scope.selector, start, facts)) scope.learnedSince = timeText(start);
  const stored = steps.map(({ scope: { watchedSeconds: _watchedSeconds, ...scope } }) => scope);
  const starts = new Map<Scope | undefined, number>(stored.map((scope, at) => [scope, steps[at]!.start]));
  const all = distinct<Scope>([...view.protection.scopes, ...stored]);
  const startByKey = new Map<string, number>();
  const sinceOf = (selector: Selector): number =>
    startByKey.getOrInsertComputed(
      selectorKey(selector),
      () => starts.get(findScope(all, selector)) ?? Infinity,
    );
  const learned = yield* learn(seen, view, { sinceOf, isExact: exact });
  const ofSiblings = siblingLines(view.protection, seen.seen, sinceOf);
  const siblings = new Set(ofSiblings.map(({ selector }) => selectorKey(selector)));
  const wanted = [
    ...(exact === true ? learned.lines : withRanges(learned.lines, listed)),
    ...ofSiblings,
    ...pings,
  ];
  const shown = only && new Set(only.map(ruleText));
  const added = additions(
    view,
    wanted,
    known.filter(({ selector }) => sinceOf(selector) < Infinity || siblings.has(selectorKey(selector))),
    {
      unattended,
      isLater: (selector) => isLater(view.protection, selector, facts),
      isShown: (line) => shown?.has(ruleText(lineView(line))) ?? true,
    },
  );
  const unstarted = stored.flatMap(({ selector, learnedSince }) =>
    learnedSince && !isProject(selector) ? [selector] : [],
  );
  const protection = {
    scopes: all,
    lines: [...view.protection.lines, ...withReasons(added.lines, unstarted)],
  };
  return {
    scopes: steps.map(({ scope }) => scope),
    protection,
    late: added.late,
    closes: closing(view, protection, known, facts),
    notes: [
      ...trialNotes(steps, options, facts),
      ...added.notes,
      ...learned.notes,
      ...(added.lines.some(isChecked) ? [NAME_NOTE] : []),
      ...bridgeNotes(listed, added.lines, view.protection.scopes),
    ],
  };
}

/** Whether a service has appeared when its project, or another of its services, had rules already. */
function isLater({ scopes }: Protection, selector: Selector, { entries }: Facts): boolean {
  const project = projectSelector(selector);
  if (findScope(scopes, project)?.services !== undefined) return true;
  const first = Math.min(...entriesOf(selector, entries).map(({ firstSeen }) => firstSeen));
  return scopes.some(
    (each) => hasRules(each) && includes(project, each.selector) && Date.parse(each.since) < first,
  );
}

function trialNotes(steps: readonly Step[], { state }: EnforceOptions, { entries }: Facts): string[] {
  const tried = state === 'enforced' ? entries.filter(({ kind }) => kind === 'trial') : [];
  const { size } = new Set(steps.flatMap(({ scope }) => entriesOf(scope.selector, tried)));
  return size === 0
    ? []
    : [`this denies what the trial has found: \`weir review\` has ${size} of these open`];
}

export function closing(
  view: PolicyView,
  after: Protection,
  known: readonly Known[],
  { listed }: Facts,
): string[] {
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
