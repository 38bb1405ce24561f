/**
 * Does the agent's work for `weir protect` and `weir review`: it asks all hosts what they have seen, computes a plan, and
 * writes that as one revision of the policy. The plan is computed again if another host has changed the policy meanwhile.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, describeError, HostError, inTurns, isSameJson, Listeners } from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { PolicyRepository } from '../../network/index.ts';
import { namedBy } from '../../observe/index.ts';
import { isProtectRule, type Rule, withDeniedNames } from '../../policy/index.ts';
import type { Seen, Tolerance } from '../suggest/index.ts';
import { exportLabels } from './export.ts';
import { type Facts, findSelectors, isDue, type Plan, planChange, planExpiry } from './plan.ts';
import { PolicyView, type ViewSources } from './policy-view.ts';
import {
  findScope,
  includes,
  type Line,
  lineKey,
  lineView,
  listKey,
  type Member,
  type Protection,
  scopeView,
} from './protection.ts';
import { findChoices } from './review/choices.ts';
import { entryViews, mergeEntries, planDecision, withOneForScanners } from './review/decisions.ts';
import { type EntrySources, OpenEntries, type OpenEntry } from './review/open-entries.ts';
import { lineText, type Surroundings, withProtection } from './stored-rules.ts';
import { Withdrawal } from './withdrawal.ts';

const QUESTION = 'review';
const ANSWER_MS = 2_000;
/** A stopping agent gives a subsystem four seconds. These are the parts for computing rules, and for other hosts' answers. */
const WITHDRAWAL_MS = { all: 2_500, answer: 1_000 };
const NOTHING_SEEN: Seen = {
  seen: [],
  running: [],
  lookups: [],
  hasEarlierRelease: false,
  coveredSeconds: 0,
};

export interface ProtectorSources extends ViewSources, Pick<EntrySources, 'members' | 'withOwnNames'> {
  policy: PolicyRepository;
  questions: Pick<Questions, 'others' | 'handle' | 'askIfKnown'>;
  listContainers(): Promise<api.ListedContainer[]>;
  collectSeen(seconds: number, tolerance?: Tolerance): Promise<Seen>;
  surroundings(): Surroundings;
  /** Returns the name of this host's block list that has a domain, if one has. */
  blockListOf(name: string): string | undefined;
  /** Rejects if this host cannot enforce the rules. Otherwise it adds the container names that they use to identities. */
  prepare(rules: readonly Rule[]): Promise<void>;
  historySeconds: number;
  now(): number;
}

interface Report {
  entries: OpenEntry[];
  members: Member[];
}

interface Reports extends Report {
  unavailable: api.UnavailableHost[];
  /** The hosts whose release has no `weir protect`. */
  earlier: string[];
}

export class Protector {
  readonly entries: OpenEntries;
  readonly withdrawal: Withdrawal;
  /** Called when this host has ended a timed learning, with what that has changed. */
  readonly onEnforced = new Listeners<[change: api.ProtectionChange]>();
  readonly #sources: ProtectorSources;
  readonly #views = new WeakMap<readonly Rule[], PolicyView>();
  readonly #planned = new WeakMap<Protection, { before: readonly Rule[]; after: Rule[] }>();
  /** The hosts whose last answer has shown a release that can enforce these rules. */
  readonly #upToDate = new Set<string>();

  constructor(sources: ProtectorSources) {
    this.#sources = sources;
    this.entries = new OpenEntries({
      view: () => this.view(),
      revision: () => sources.policy.revision,
      members: () => sources.members(),
      withOwnNames: (flow) => sources.withOwnNames(flow),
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
      if (after.some((rule) => needsRelease(rule) && !present.has(JSON.stringify(rule))))
        requireRelease(await this.#reports());
    });
    sources.questions.handle(QUESTION, () => this.report());
  }

  view(rules = this.#sources.policy.rules): PolicyView {
    if (!this.#views.has(rules)) this.#views.set(rules, new PolicyView(rules, this.#sources));
    return this.#views.get(rules)!;
  }

  /** Returns the open entries and the containers of this host. */
  async report(): Promise<Report> {
    await inTurns(this.entries.update(this.#sources.now()));
    return { entries: this.entries.list(), members: this.#sources.members() };
  }

  get(names?: readonly string[]): api.Protection {
    const { scopes, lines } = this.#select(names);
    return { scopes: scopes.map(scopeView), rules: lines.map(lineView) };
  }

  export(names?: readonly string[]): api.ProtectionExport {
    const [protection, surroundings] = [this.#select(names), this.#sources.surroundings()];
    const rules = withProtection([], protection, surroundings).map((rule) => ({ ...rule }));
    return { ...exportLabels(protection), rules };
  }

  /** Rejects with UserError PROTECT_NOT_FOUND, or with HostError CLUSTER_UNREACHABLE. */
  async change(request: api.ProtectionRequest): Promise<api.ProtectionChange> {
    const [reports, listed] = await Promise.all([this.#reports(), this.#sources.listContainers()]);
    if (request.action !== 'off') requireRelease(reports);
    const seen =
      request.action === 'enforce'
        ? await this.#sources.collectSeen(this.#sources.historySeconds)
        : NOTHING_SEEN;
    const facts = { ...this.#facts(reports, seen), listed };
    let late: OpenEntry[] = [];
    const result = await this.#apply(async (view) => {
      const plan = await inTurns(planChange(view, request, facts));
      late = entriesFor(view, plan.late ?? [], reports.entries);
      return plan;
    }, request.dryRun);
    if (request.dryRun !== true) this.entries.reopen(late);
    const absent = reports.unavailable.map(
      ({ node }) => `host ${node} does not answer, so its containers and connections are not included`,
    );
    return { ...result, notes: [...result.notes, ...absent] };
  }

  async review(listsOutside = false): Promise<api.Review> {
    const { entries, unavailable } = await this.#reports('read');
    return {
      entries: await inTurns(entryViews(this.view(), listsOutside ? entries : withOneForScanners(entries))),
      unavailable,
    };
  }

  /** Rejects with UserError REVIEW_REFUSED, or with HostError CLUSTER_UNREACHABLE. */
  async decide(request: api.ReviewDecision): Promise<api.ProtectionChange> {
    const reports = await this.#reports();
    requireRelease(reports);
    return this.#apply(async (view, rules) =>
      planDecision(view, request, {
        now: this.#sources.now(),
        entries: reports.entries,
        blockListOf: (name) => this.#sources.blockListOf(name),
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
      const facts = {
        ...this.#facts(seen ? await this.#reports() : { entries: [], members: [] }, seen),
        listed: seen ? await this.#sources.listContainers().catch(() => []) : [],
        now,
      };
      const change = await this.#apply((view) => inTurns(planExpiry(view, facts)));
      if (change.scopes.length > 0) this.onEnforced.emit(change);
      return { ...change, notes };
    } catch (error) {
      await this.withdrawal.withdraw(now);
      throw error;
    }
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
      return scope === undefined || isNamed(scope) ? [] : { ...scope, selector };
    });
    return {
      scopes: [...inherited, ...protection.scopes.filter(isNamed)],
      lines: protection.lines.filter(isNamed),
    };
  }

  #facts({ entries, members }: Report, seen = NOTHING_SEEN): Facts {
    const pings = entries.filter(({ kind, port }) => kind === 'new' && port === 'icmp');
    return {
      now: this.#sources.now(),
      members,
      seen,
      listed: [],
      entries,
      pings: pings.flatMap((each) => findChoices(this.view(), each).allow),
    };
  }

  /**
   * Collects the reports of all hosts. A host that does not answer passes `requireRelease`, so before a change, a host
   * whose release is unknown gets the full timeout.
   */
  async #reports(purpose: 'read' | 'change' = 'change'): Promise<Reports> {
    const { questions } = this.#sources;
    const [unavailable, earlier] = [[] as api.UnavailableHost[], [] as string[]];
    const ask = async (node: string): Promise<Report[]> => {
      try {
        const timeout = purpose === 'read' || this.#upToDate.has(node) ? ANSWER_MS : { fullMs: ANSWER_MS };
        const answer = await questions.askIfKnown(node, QUESTION, {}, timeout);
        if (answer !== undefined) {
          this.#upToDate.add(node);
          return [answer as Report];
        }
        this.#upToDate.delete(node);
        earlier.push(node);
        unavailable.push({ node, reason: 'it has an older version of weir' });
      } catch (error) {
        unavailable.push({ node, reason: describeError(error) });
      }
      return [];
    };
    const all = (await Promise.all([this.report(), ...questions.others.map(ask)])).flat();
    const { dismissed } = this.view();
    const entries = mergeEntries(all.flatMap((each) => each.entries)).filter(({ id }) => !dismissed.has(id));
    return { entries, members: all.flatMap(({ members }) => members), unavailable, earlier };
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
  const text = (line: Line): string => `${listKey(line)} ${lineText(line)}`;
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

/** Whether weir 0.4.0 would refuse a rule, or ignore its denied names and its ends. */
function needsRelease(rule: Rule): boolean {
  const items = [...(rule.ingress ?? []), ...(rule.egress ?? [])];
  return (
    isProtectRule(rule) ||
    items.some(({ toPorts = [] }) => toPorts.some(({ otherProtocols }) => otherProtocols))
  );
}

/** An earlier release would refuse these rules, and with them every later change of the policy. */
function requireRelease({ earlier }: Reports): void {
  if (earlier.length > 0)
    throw new HostError(
      'CLUSTER_UNREACHABLE',
      `${earlier.join(', ')} cannot enforce rules of weir protect, or rules with otherProtocols`,
      {
        hint: 'upgrade weir on all hosts first',
      },
    );
}
