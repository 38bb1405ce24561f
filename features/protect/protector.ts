/**
 * Does the agent's work for `weir protect` and `weir review`: it asks all hosts what they have seen, computes a plan, and
 * writes that as one revision of the policy. The plan is computed again if another host has changed the policy meanwhile.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type api,
  describeError,
  inTurns,
  isSameJson,
  Listeners,
  type Steps,
} from '../../base/core/index.ts';
import type { PolicyRepository } from '../../network/index.ts';
import { namedBy } from '../../observe/index.ts';
import { isProtectRule, protectEntryText, type Rule, withDeniedNames } from '../../policy/index.ts';
import type { Seen, Tolerance } from '../suggest/index.ts';
import type { Outage } from './auto/outages.ts';
import { Schedule } from './auto/schedule.ts';
import { type DueWait, planSteps } from './auto/steps.ts';
import type { Plan } from './enforce.ts';
import { explainFlow, explainTraced } from './explain/explain.ts';
import { exportLabels } from './export.ts';
import {
  FORMAT,
  type HostQuestions,
  HostReports,
  needsRelease,
  type Report,
  type Reports,
  requireRelease,
} from './host-reports.ts';
import { type Facts, findSelectors, knownContainers, withSeries } from './known.ts';
import { lacksServices, withServices } from './new-services.ts';
import { isDue, planChange, planExpiry } from './plan.ts';
import { PolicyView, type ViewSources } from './policy-view.ts';
import {
  distinct,
  findScope,
  includes,
  type Line,
  lineKey,
  lineView,
  listKey,
  type Protection,
  scopeView,
  selectorKey,
  timeText,
} from './protection.ts';
import { withNotes } from './ps-notes.ts';
import { findChoices } from './review/choices.ts';
import { entryViews, mergeEntries, planDecision, withOneForScanners } from './review/decisions.ts';
import { type EntrySources, OpenEntries, type OpenEntry } from './review/open-entries.ts';
import { writeRulesFile } from './rules-file.ts';
import { withProtection } from './stored-rules.ts';
import { Withdrawal } from './withdrawal.ts';

/** A stopping agent gives a subsystem four seconds. These are the parts for computing rules, and for other hosts' answers. */
const WITHDRAWAL_MS = { all: 2_500, answer: 1_000 };
const NOTHING_SEEN: Seen = {
  seen: [],
  running: [],
  lookups: [],
  coveredSeconds: 0,
};

export interface ProtectorSources
  extends
    ViewSources,
    Pick<EntrySources, 'members' | 'withOwnNames' | 'isOfContainer' | 'isStray' | 'evidence'> {
  policy: PolicyRepository;
  nodeName: string;
  questions: HostQuestions;
  listContainers(): Promise<Pick<api.ContainerList, 'containers' | 'unavailable'>>;
  collectSeen(seconds: number, tolerance?: Tolerance): Promise<Seen>;
  /** Rejects if this host cannot enforce the rules. Otherwise it adds the container names that they use to identities. */
  prepare(rules: readonly Rule[]): Promise<void>;
  outages?(): Outage[];
  historySeconds: number;
  now(): number;
}

export class Protector {
  readonly entries: OpenEntries;
  readonly withdrawal: Withdrawal;
  readonly schedule: Schedule;
  /** Called when this host has ended a timed learning, or has taken a step of `--auto`, with what that has changed. */
  readonly onStep = new Listeners<[change: api.ProtectionChange]>();
  readonly #sources: ProtectorSources;
  readonly #views = new WeakMap<readonly Rule[], PolicyView>();
  readonly #planned = new WeakMap<Protection, { before: readonly Rule[]; after: Rule[] }>();
  readonly #hosts: HostReports;

  constructor(sources: ProtectorSources) {
    this.#sources = sources;
    this.entries = new OpenEntries({
      view: () => this.view(),
      revision: () => sources.policy.revision,
      members: () => sources.members(),
      withOwnNames: (flow) => sources.withOwnNames(flow),
      isOfContainer: (address) => sources.isOfContainer(address),
      isStray: (flow) => sources.isStray(flow),
      evidence: sources.evidence,
      keepMs: sources.historySeconds * 1000,
    });
    this.withdrawal = new Withdrawal({
      policy: sources.policy,
      now: () => sources.now(),
      rewrite: (rules, protection) => withProtection(rules, protection, sources.surroundings()),
      rulesAt: (rules, time) => Promise.race([this.#rulesAt(rules, time), rejectAfter(WITHDRAWAL_MS.all)]),
    });
    sources.policy.onRequire.add(async (before, after) => {
      const present = new Set(before.filter(needsRelease).map((rule) => JSON.stringify(rule)));
      const added = after.filter((rule) => needsRelease(rule) && !present.has(JSON.stringify(rule)));
      if (added.length > 0) requireRelease(await this.#reports());
    });
    this.#hosts = new HostReports(sources.questions, () => this.report());
    this.schedule = new Schedule({
      protection: () => this.view().protection,
      collect: () => this.#collect('read'),
      isFirstHost: () => sources.questions.others.every((node) => sources.nodeName < node),
    });
  }

  view(rules = this.#sources.policy.rules): PolicyView {
    if (!this.#views.has(rules)) this.#views.set(rules, new PolicyView(rules, this.#sources));
    return this.#views.get(rules)!;
  }

  /** Returns the open entries and the containers of this host. */
  async report(): Promise<Report> {
    await inTurns(this.entries.update(this.#sources.now()));
    const [members, outages] = [this.#sources.members(), this.#sources.outages?.() ?? []];
    return { entries: this.entries.list(), members, outages, format: FORMAT };
  }

  get(names?: readonly string[]): api.Protection {
    const { scopes, lines } = this.#select(names);
    return { scopes: scopes.map(scopeView), rules: lines.map(lineView) };
  }

  /** Like `get`, but also lists each new service, and each one that waits for a step of `--auto`. */
  async list(names: readonly string[] = []): Promise<api.Protection> {
    const [{ scopes, lines }, { protection }] = [this.#select(names), this.view()];
    if (protection.scopes.length === 0) return this.get(names);
    const { members } = await this.#reports('read');
    const waits = new Map((await this.schedule.describe()).map((wait) => [selectorKey(wait.selector), wait]));
    const running = members.map(({ name, labels }) => namedBy(name, labels));
    const inherited = [
      ...running.filter(({ selector }) => findScope(scopes, selector)?.isNew),
      ...waits.values(),
    ].flatMap(({ selector }) => {
      const scope = findScope(scopes, selector);
      return scope === undefined ? [] : { ...scope, selector };
    });
    const views = distinct([...scopes, ...inherited]).map((scope) => {
      const wait = waits.get(selectorKey(scope.selector));
      return { ...scopeView(scope), ...(wait && { since: timeText(wait.since), waitsFor: wait.waitsFor }) };
    });
    return { scopes: views, rules: lines.map(lineView) };
  }

  async annotate(containers: readonly api.ListedContainer[]): Promise<readonly api.ListedContainer[]> {
    if (this.view().protection.scopes.length === 0) return containers;
    const [{ members }, waits] = await Promise.all([this.#reports('read'), this.schedule.describe()]);
    return withNotes(this.view(), containers, members, waits);
  }

  export(names?: readonly string[]): api.ProtectionExport {
    const [protection, surroundings] = [this.#select(names), this.#sources.surroundings()];
    const rules = withProtection([], protection, surroundings).map((rule) => ({ ...rule }));
    return { ...exportLabels(protection), rules, file: writeRulesFile(protection) };
  }

  /** Rejects with UserError PROTECT_NOT_FOUND, or with HostError CLUSTER_UNREACHABLE. */
  async change(request: api.ProtectionRequest): Promise<api.ProtectionChange> {
    const { facts, reports } = await this.#collect('change', ['enforce', 'trial'].includes(request.action));
    // Ending all protection leaves no rule that an earlier release would refuse.
    if (request.action !== 'off' || request.all !== true) requireRelease(reports);
    const result = await this.#applyLearned(
      (view) => planChange(view, request, facts),
      facts,
      request.dryRun,
    );
    const absent = reports.unavailable.map(
      ({ node }) => `host ${node} does not answer, so its containers and connections are not included`,
    );
    return { ...result, notes: [...result.notes, ...absent] };
  }

  async review(listsOutside = false): Promise<api.Review> {
    const { entries, unavailable } = await this.#reports('read');
    const shown = listsOutside ? entries : withOneForScanners(entries);
    const listed = await this.#listedFor(shown);
    return { entries: await inTurns(entryViews(this.view(), shown, listed)), unavailable };
  }

  async explain(flow: api.Flow): Promise<api.FlowExplanation> {
    const [reports, { policy, nodeName: node }] = [await this.#reports('read'), this.#sources];
    return explainFlow({ ...reports, view: this.view(), revision: policy.revision, node }, flow);
  }

  /** Uses only this host's entries, because each host traces its own side. */
  explainTraced(flow: api.Flow): api.FlowExplanation {
    const [
      {
        policy: { revision },
        nodeName: node,
      },
      entries,
    ] = [this.#sources, this.entries.list()];
    return explainTraced({ view: this.view(), revision, node, entries, members: [] }, flow);
  }

  /** Rejects with UserError REVIEW_REFUSED, or with HostError CLUSTER_UNREACHABLE. */
  async decide(request: api.ReviewDecision): Promise<api.ProtectionChange> {
    const reports = await this.#reports();
    requireRelease(reports);
    const listed = request.width === 'range' ? await this.#listedFor(reports.entries) : [];
    return this.#apply(async (view, rules) =>
      planDecision(view, request, {
        now: this.#sources.now(),
        entries: reports.entries,
        listed,
        preview: (protection) => this.view(this.#rulesWith(rules, protection)),
      }),
    );
  }

  /** The time at which the next learning or decision ends; Infinity if none does. */
  get nextEnd(): number {
    const { scopes, lines } = this.view().protection;
    return [...scopes, ...lines].reduce(
      (first, { until = '' }) => Math.min(first, Date.parse(until) || Infinity),
      Infinity,
    );
  }

  /**
   * Ends what is due. If a host does not answer, learning still ends, without what that host has seen. If the policy cannot
   * be changed, it withdraws the permissions on this host, and rejects.
   */
  async expire(): Promise<api.ProtectionChange> {
    const notes: string[] = [];
    const now = this.#sources.now();
    try {
      const seen = await this.#seenIfDue(now, {
        onMissing: (error) => void notes.push(describeError(error)),
      });
      const reports = await this.#reports('read');
      // A host of an earlier release ends it in its own format.
      requireRelease(reports);
      const facts = {
        ...this.#facts(reports, seen),
        listed: seen ? await this.#listOrNone() : [],
        now,
      };
      const change = await this.#apply((view) => inTurns(planExpiry(view, facts)));
      if (change.scopes.length > 0) this.onStep.emit(change);
      return { ...change, notes };
    } catch (error) {
      await this.withdrawal.withdraw(now);
      throw error;
    }
  }

  /** Takes steps of `--auto` that the schedule has found due. It takes none if a host, or its Docker, has just gone silent. */
  async takeStep(step: DueWait['step'], waits: readonly DueWait[]): Promise<api.ProtectionChange> {
    const { facts, missing } = await this.#collect('change', step === 'trial');
    if (missing.length > 0)
      return { revision: this.#sources.policy.revision, scopes: [], added: [], removed: [], notes: [] };
    const change = await this.#applyLearned((view) => planSteps(view, step, waits, facts), facts);
    if (change.scopes.length > 0) this.onStep.emit(change);
    return change;
  }

  /** Whether the policy has rules in the format of weir 0.5.0. */
  get needsMigration(): boolean {
    const { rules } = this.#sources.policy;
    return (
      rules.some((rule) => isProtectRule(rule) && rule.protect === undefined) ||
      this.view().protection.scopes.some(lacksServices)
    );
  }

  /** Returns the change that writes such rules again; undefined while a host could not read them, or does not answer. */
  async prepareMigration(): Promise<(() => Promise<api.ProtectionChange>) | undefined> {
    const reports = await this.#reports('read');
    if (reports.earlier.length + reports.unavailable.length > 0) return undefined;
    const facts = this.#facts(reports);
    return () =>
      this.#apply(async ({ protection }) => ({
        protection: withServices(protection, knownContainers(protection, facts)),
      }));
  }

  /** Applies a plan. The connections that have passed, but for which it leaves out the lines, get an entry in the review. */
  async #applyLearned(
    plan: (view: PolicyView) => Steps<Plan>,
    { entries }: Facts,
    isDry = false,
  ): Promise<api.ProtectionChange> {
    let late: OpenEntry[] = [];
    const result = await this.#apply(async (view) => {
      const planned = await inTurns(plan(view));
      late = entriesFor(view, planned.late ?? [], entries);
      return planned;
    }, isDry);
    if (!isDry)
      this.entries.reopen(late, result.scopes.some(({ state }) => state === 'trial') ? 'trial' : 'denied');
    return result;
  }

  async #collect(
    purpose: 'read' | 'change',
    hasHistory = false,
  ): Promise<{ facts: Facts; reports: Reports; missing: string[] }> {
    const [reports, listed] = await Promise.all([this.#reports(purpose), this.#sources.listContainers()]);
    const isRead = hasHistory && reports.earlier.length === 0;
    const seen = isRead ? await this.#sources.collectSeen(this.#sources.historySeconds) : NOTHING_SEEN;
    const silent = [...reports.unavailable, ...listed.unavailable].map(({ node }) => node);
    const facts = { ...this.#facts(reports, seen), listed: listed.containers };
    return { reports, facts, missing: [...new Set([...silent, ...reports.earlier])] };
  }

  /** Only an entry with a container as its server can be of a published range. The review also works without Docker. */
  async #listedFor(entries: readonly OpenEntry[]): Promise<api.ListedContainer[]> {
    const isNeeded = entries.some(({ flow }) => flow?.destination.containerName !== undefined);
    return isNeeded ? this.#listOrNone() : [];
  }

  #listOrNone(): Promise<api.ListedContainer[]> {
    return this.#sources.listContainers().then(
      ({ containers }) => containers,
      () => [],
    );
  }

  async #seenIfDue(time: number, tolerance: Tolerance): Promise<Seen | undefined> {
    if (!this.view().protection.scopes.some((scope) => isDue(scope, time))) return undefined;
    return this.#sources.collectSeen(this.#sources.historySeconds, tolerance);
  }

  async #rulesAt(rules: readonly Rule[], time: number): Promise<Rule[]> {
    const seen = await this.#seenIfDue(time, { answerMs: WITHDRAWAL_MS.answer, onMissing: () => {} });
    const plan = await inTurns(planExpiry(this.view(rules), this.#facts(await this.report(), seen), time));
    const narrowed = withProtection(rules, plan.protection, this.#sources.surroundings());
    await this.#sources.prepare(withDeniedNames(narrowed.filter(isProtectRule)));
    return narrowed;
  }

  #select(names: readonly string[] = []): Protection {
    const { protection } = this.view();
    if (names.length === 0) return protection;
    const known = this.#sources
      .members()
      .map((each) => ({ ...each, selector: namedBy(each.name, each.labels).selector }));
    const named = names.flatMap((name) => findSelectors(name, protection, known));
    const isNamed = ({ selector }: Pick<Line, 'selector'>): boolean =>
      named.some((outer) => includes(outer, selector));
    const inherited = named.flatMap((selector) => {
      const scope = findScope(protection.scopes, selector);
      if (scope === undefined || isNamed(scope)) return [];
      const { services: _services, ...own } = scope;
      return { ...own, selector };
    });
    return {
      scopes: [...inherited, ...protection.scopes.filter(isNamed)],
      lines: protection.lines.filter(isNamed),
    };
  }

  #facts({ entries, members, outages }: Report, seen = NOTHING_SEEN): Facts {
    const pings = entries.filter(({ kind, port }) => kind === 'new' && port === 'icmp');
    return {
      now: this.#sources.now(),
      members,
      seen: withSeries(seen, members),
      listed: [],
      entries,
      outages,
      pings: pings.flatMap((each) => findChoices(this.view(), each).allow),
    };
  }

  async #reports(purpose: 'read' | 'change' = 'change'): Promise<Reports> {
    const reports = await this.#hosts.collect(purpose);
    const { dismissed } = this.view();
    return { ...reports, entries: mergeEntries(reports.entries.filter(({ id }) => !dismissed.has(id))) };
  }

  /** Returns the policy with a planned protection. A decision needs it twice: for its preview, and to store it. */
  #rulesWith(rules: readonly Rule[], planned: Protection): Rule[] {
    const known = this.#planned.get(planned);
    if (known?.before === rules) return known.after;
    const after = withProtection(rules, planned, this.#sources.surroundings());
    this.#planned.set(planned, { before: rules, after });
    return after;
  }

  async #apply(
    plan: (view: PolicyView, rules: readonly Rule[]) => Promise<Plan>,
    isDry = false,
  ): Promise<api.ProtectionChange> {
    const { policy } = this.#sources;
    if (isDry)
      return { revision: policy.revision, ...describe(this.view(), await plan(this.view(), policy.rules)) };
    let change: Omit<api.ProtectionChange, 'revision'> | undefined;
    const { revision } = await policy.update(async (current) => {
      const view = this.view(current.rules);
      const planned = await plan(view, current.rules);
      change = describe(view, planned);
      const rules = this.#rulesWith(current.rules, planned.protection);
      const own = rules.filter(isProtectRule);
      if (isSameJson(own, current.rules.filter(isProtectRule))) return undefined;
      await policy.pending.requireNone(current);
      await this.#sources.prepare(withDeniedNames(own));
      return { revision: current.revision + 1, rules };
    });
    return { revision, ...change! };
  }
}

function describe(
  before: PolicyView,
  { protection, scopes = [], notes = [], closes = [] }: Plan,
): Omit<api.ProtectionChange, 'revision'> {
  const text = (line: Line): string => `${listKey(line)} ${protectEntryText(line)}`;
  const lacking = ({ lines }: Protection, others: Protection): api.ProtectedRule[] => {
    const present = new Set(others.lines.map(text));
    return lines.filter((line) => !present.has(text(line))).map(lineView);
  };
  const [added, removed] = [lacking(protection, before.protection), lacking(before.protection, protection)];
  return { scopes: scopes.map(scopeView), added, removed, notes, ...(closes.length > 0 && { closes }) };
}

/** Returns the new entries of the review that these lines would allow. */
function entriesFor(view: PolicyView, lines: readonly Line[], entries: readonly OpenEntry[]): OpenEntry[] {
  const keys = new Set(lines.map(lineKey));
  if (keys.size === 0) return [];
  return entries.filter(
    (entry) => entry.kind === 'new' && findChoices(view, entry).allow.some((line) => keys.has(lineKey(line))),
  );
}

async function rejectAfter(ms: number): Promise<never> {
  await sleep(ms, undefined, { ref: false });
  throw new Error(`no result after ${ms} ms`);
}
