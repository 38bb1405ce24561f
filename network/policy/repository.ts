/**
 * Keeps the imported rules of this host and their revision. Three copies must agree: the datapath's, that in this
 * host's store, and in a cluster that in etcd, which any host may change at any time. Changes run one at a time, and a
 * change resolves when the datapath enforces it and the store has written it.
 *
 * A single host applies a change first, and reverts it if it cannot store it. In a cluster, etcd has the authoritative
 * policy. A change is checked against this host's datapath, written with compare-and-swap, and then applied. The other
 * hosts follow by a watch. Each keeps a copy in its own store, so that it can start without etcd.
 *
 * For example, two hosts import files at the same time, both based on revision 7. One write succeeds and becomes
 * revision 8. The other host reads revision 8, merges its files into that, and writes revision 9, so neither import is
 * lost.
 */
import {
  Changes,
  describeError,
  ExtensionPoint,
  HostError,
  isSameJson,
  Listeners,
  UserError,
} from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import type { Entry, Store, Watch, WatchEvent } from '../../base/kvstore/index.ts';
import { deleteRules, isDeclared, mergeRules, parsePolicy, selectRules } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';
import { correctedRules, correctionWarning, MEANING } from './corrections.ts';
import { pauseIfMany, type PolicyFile } from './large-files.ts';
import { PendingChange, type PendingOptions } from './pending.ts';
import { POLICY_KEY as KEY, type PolicyState, readLargeState } from './state.ts';

/** The part of the datapath that is used here. `apply` is atomic: if it throws, the previous rules stay in force. */
export interface PolicyTarget {
  apply(rules: Rule[], revision: number): void;
  /** Throws what `apply` would throw, without an effect. */
  check(rules: Rule[]): void;
  /** Throws if this host lacks something that imported rules need. */
  accept?(rules: Rule[]): void;
}

/** The current rules with their revision, and the rules after an import of `imported`. */
export interface PolicyPlan {
  revision: number;
  before: readonly Rule[];
  after: readonly Rule[];
  imported: readonly Rule[];
}

type Files = readonly PolicyFile[];
type Changed = { revision: number; count: number };
type Imported = { revision: number; imported: readonly Rule[] };

/** Computes the new rules from the current ones. `count` is the number of imported or deleted rules. */
type Plan = (current: Rule[], revision: number) => { rules: Rule[]; count: number };

type Step = (current: PolicyState) => Promise<PolicyState | undefined>;

export interface ChangeOptions {
  /** Skips the listeners of `onCheck`. */
  force?: boolean;
  /** Restores the former rules after this time, unless the change is confirmed. */
  rollbackSeconds?: number;
}

/** The revision before the first import, as in Cilium. */
export const FIRST_REVISION = 1;

export class PolicyRepository {
  readonly pending: PendingChange;
  readonly #records: PendingOptions['records'];
  readonly #target: PolicyTarget;
  #state: PolicyState = { revision: FIRST_REVISION, rules: [] };
  /** The state that the target has. During a change, it is ahead of `#state`. */
  #applied: PolicyState | undefined;
  #queue: Promise<unknown> = Promise.resolve();
  readonly #changes = new Changes();
  readonly #log: Log | undefined;
  /** The shared store; undefined on a single host. */
  #shared: Store | undefined;
  /**
   * Revision of the last entry that this host has received from the shared store. It orders the changes of all hosts.
   */
  #appliedStoreRevision = 0;
  /** Why the last attempt to apply the cluster's policy has failed. */
  #problem: string | undefined;
  /** The warning that `applyHere` has left this host with other rules than the cluster. */
  #localRollback: string | undefined;
  /**
   * The stored rules that this version enforces differently than the version that imported them (corrections.ts).
   * Importing a rule again creates a new object that is not in this map, which ends the warning about it.
   */
  #corrected: ReadonlyMap<Rule, string[]> = new Map();
  /** The `MEANING` with which these rules were stored. */
  #meaning: number | undefined;
  /** The results of the steps of `update` that are new revisions. */
  readonly #madeHere = new WeakSet<PolicyState>();
  /** Whether this process has received the policy of the cluster. */
  isCaughtUp = false;
  /**
   * Called before an import or a deletion. A listener refuses the change by rejecting, for example because it would cut
   * an SSH connection. Resources that a listener adds to `held` are disposed of when the change ends.
   */
  readonly onCheck = new Listeners<
    [before: readonly Rule[], after: readonly Rule[], held: DisposableStack],
    Promise<void>
  >();
  /** Called like `onCheck`, but also for a change with `force`. */
  readonly onRequire = new Listeners<[before: readonly Rule[], after: readonly Rule[]], Promise<void>>();
  /** Returns the rules that this host enforces in place of the stored ones, such as those without expired permissions. */
  readonly narrowing = new ExtensionPoint<(rules: Rule[]) => Rule[]>('narrowing');
  /** Called directly before the target gets new rules. The change waits for the listeners, which never reject. */
  readonly onPrepare = new Listeners<[rules: readonly Rule[]], Promise<void>>();
  /** Called when the target has new rules. The change waits for the listeners, which never reject. */
  readonly onApplied = new Listeners<[], Promise<void>>();
  /** Called when another revision is in force. */
  readonly onChange = new Listeners();

  constructor(options: PendingOptions & { target: PolicyTarget; log?: Log }) {
    this.pending = new PendingChange(options);
    this.#records = options.records;
    this.#target = options.target;
    this.#log = options.log;
  }

  /** The reason why the cluster's policy is not in force on this host, or a warning about corrected rules. */
  get problem(): string | undefined {
    const problems = [this.#localRollback, this.#problem].filter((each) => each !== undefined);
    return problems.length > 0 ? problems.join('; ') : correctionWarning(this.#state.rules, this.#corrected);
  }

  get state(): PolicyState {
    return this.#state;
  }

  /** For a listener of `onChange`: whether this host has made the revision, and not loaded or received it. */
  get isMadeHere(): boolean {
    return this.#madeHere.has(this.#state);
  }

  get revision(): number {
    return this.#state.revision;
  }

  get rules(): readonly Rule[] {
    return this.#state.rules;
  }

  /** Restores the policy from before a restart. */
  async load(): Promise<void> {
    await this.pending.load();
    const record = await this.#records.get(KEY);
    const { meaning, ...state } = (record?.value ?? this.#state) as PolicyState & { meaning?: number };
    this.#state = state;
    this.#meaning = meaning;
    this.#corrected = correctedRules(state.rules, meaning);
    this.#apply(this.#state);
  }

  /**
   * Applies the policy of the shared store, now and after changes. If the store has none yet, publishes that of this
   * host. From now on, changes apply to all hosts, and they fail while the shared store is not reachable.
   */
  share(store: Store): Watch {
    this.#shared = store;
    this.pending.share(store);
    let latest: WatchEvent | undefined;
    return store.watch(KEY, (event) => {
      latest = event;
      this.#queue = this.#queue.then(() =>
        event.type === 'put' && event !== latest ? undefined : this.#follow(event),
      );
    });
  }

  /**
   * Writes this host's policy to the store of a new cluster, unless that has one. Writes an empty policy too: otherwise,
   * the first host that joins with rules would publish them.
   */
  async initialize(store: Store): Promise<void> {
    await store.create(KEY, this.#state);
  }

  /**
   * Returns how many of this host's rules would be lost if it joined the cluster with this store: all of them if the
   * cluster has other rules, and otherwise 0.
   */
  async countReplaced(store: Store): Promise<number> {
    const { rules } = this.#state;
    const shared = ((await store.get(KEY))?.value as Partial<PolicyState> | undefined)?.rules ?? rules;
    return JSON.stringify(shared) === JSON.stringify(rules) ? 0 : rules.length;
  }

  /** Tries again to apply the shared policy if that has failed. */
  repair(): Promise<void> {
    const isBehind = (this.#problem ?? this.#localRollback) !== undefined;
    return isBehind && this.#shared !== undefined ? this.catchUp() : Promise.resolve();
  }

  /** Reads the shared policy and applies it, without waiting for the watch. Never rejects. */
  catchUp(): Promise<void> {
    return this.#inTurn(() => this.#catchUp());
  }

  /**
   * Whether the shared entry with this store revision is in force, once the queued changes are done. 0 means that the
   * store has no entry.
   */
  hasFollowed(revision: number): Promise<boolean> {
    return this.#inTurn(async () =>
      revision === 0 ? this.rules.length === 0 : revision === this.#appliedStoreRevision,
    );
  }

  /**
   * Returns the rules of all files. The output of `weir policy get` can be imported, but it also has the rules from
   * container labels, and these are left out. Throws UserError POLICY_INVALID for the first error.
   */
  parse(files: Files): Rule[] {
    return files
      .flatMap((file) => file.rules ?? parsePolicy(file.text, file.name))
      .filter((rule) => !isDeclared(rule));
  }

  /** Returns the rules that have all of `labels`. */
  select(labels: string[]): Rule[] {
    return selectRules(this.#state.rules, labels);
  }

  /** Returns the result of an import without changing anything. Throws UserError POLICY_INVALID. */
  plan(files: Files, options: { replaceAll: boolean }): PolicyPlan {
    const imported = this.parse(files);
    const { revision, rules: before } = this.#state;
    return { revision, before, after: mergeRules(before, imported, options), imported };
  }

  /** Imports all files, or none if it throws. Throws UserError POLICY_INVALID. */
  async import(files: Files, options: ChangeOptions & { replaceAll: boolean }): Promise<Imported> {
    const imported = this.parse(files);
    this.#target.accept?.(imported);
    const { revision } = await this.#change((current) => {
      return { rules: mergeRules(current, imported, options), count: imported.length };
    }, options);
    return { revision, imported };
  }

  /**
   * Deletes the rules that have all the labels. Throws UserError POLICY_NOT_FOUND if there is none.
   * @error POLICY_NOT_FOUND A command such as `weir policy delete` selects rules by their labels, but no imported rule
   * has all the labels that you gave. `weir policy get` shows the rules with their labels.
   */
  delete(which: { labels: string[] } | 'all', options: ChangeOptions = {}): Promise<Changed> {
    return this.#change((current) => {
      const rules = which === 'all' ? [] : deleteRules([...current], which.labels);
      const count = current.length - rules.length;
      if (count > 0 || which === 'all') return { rules, count };
      throw new UserError('POLICY_NOT_FOUND', `no rule has the label ${which.labels.join(' and ')}`);
    }, options);
  }

  /** Replaces all rules with those that `plan` returns for the current ones, with the checks of an import. */
  replace(
    plan: (current: readonly Rule[], revision: number) => Rule[],
    options: ChangeOptions,
  ): Promise<Changed> {
    return this.#change((current, revision) => {
      const [rules, present] = [
        plan(current, revision),
        new Set(current.map((rule) => JSON.stringify(rule))),
      ];
      this.#target.accept?.(rules.filter((rule) => !present.has(JSON.stringify(rule))));
      return { rules, count: rules.length };
    }, options);
  }

  /** Resolves when the policy has at least this revision, on timeout, or when `signal` aborts. */
  async wait(
    revision: number,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<{ revision: number; reached: boolean }> {
    const reached = await this.#changes.until(() => this.revision >= revision, timeoutMs, signal);
    return { revision: this.revision, reached };
  }

  /**
   * Replaces the policy with the result of `step`, which gets the current one and returns undefined for no change. Does
   * not call `onCheck`.
   */
  update(step: Step): Promise<PolicyState> {
    const noting: Step = async (current) => {
      const next = await step(current);
      if (next !== undefined && next.revision !== current.revision) this.#madeHere.add(next);
      return next;
    };
    return this.#inTurn(() =>
      this.#shared === undefined
        ? this.#changeWithoutCluster(noting)
        : this.#changeShared(this.#shared, noting),
    );
  }

  /**
   * Changes the policy like `update`, but only on this host, without the shared store. `repair` later returns to the
   * cluster's policy, unless that is overdue for a rollback.
   */
  applyHere(step: (own: PolicyState) => PolicyState | undefined): Promise<void> {
    return this.#inTurn(async () => {
      const state = step(this.#state);
      if (state === undefined) return;
      const problem = `revision ${this.revision} is rolled back on this host only, until etcd answers`;
      await this.#enforce(state);
      this.#appliedStoreRevision = 0;
      if (this.#shared !== undefined) this.#localRollback = problem;
    });
  }

  /**
   * Applies the revision in force again, because `narrowing` has another result. Stores nothing, and does not wait for
   * queued changes, which may be waiting for etcd.
   */
  applyAgain(): void {
    this.#apply(this.#applied ?? this.#state);
  }

  #apply(state: PolicyState): void {
    const { rules, revision } = state;
    this.#target.apply(this.narrowing.value?.(rules) ?? rules, revision);
    this.#applied = state;
  }

  /** Runs `work` after all changes that are queued already. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #change(plan: Plan, { force = false, rollbackSeconds }: ChangeOptions): Promise<Changed> {
    let count = 0;
    using attempts = new DisposableStack();
    let held: DisposableStack | undefined;
    const { revision } = await this.update(async (current) => {
      // The step is repeated if another host has changed the policy meanwhile.
      held?.[Symbol.dispose]();
      held = attempts.use(new DisposableStack());
      if (rollbackSeconds === undefined) await this.pending.requireNone(current);
      const { rules, ...planned } = plan(current.rules, current.revision);
      await pauseIfMany(rules);
      ({ count } = planned);
      await Promise.all(this.onRequire.emit(current.rules, rules));
      if (!force) await Promise.all(this.onCheck.emit(current.rules, rules, held));
      const next = { revision: current.revision + 1, rules };
      if (rollbackSeconds === undefined) return next;
      return { ...next, rollbackTo: await this.pending.announce(current, rollbackSeconds) };
    });
    return { revision, count };
  }

  /** Changes the policy of a host without a cluster. If it cannot be stored, the former rules are applied again. */
  async #changeWithoutCluster(step: Step): Promise<PolicyState> {
    const next = (await step(this.#state)) ?? this.#state;
    await Promise.all(this.onPrepare.emit(next.rules));
    this.#apply(next);
    try {
      await pauseIfMany(next.rules);
      await this.pending.follow(next);
      await this.#store(next);
    } catch (error) {
      this.#apply(this.#state);
      throw error;
    }
    await Promise.all(this.onApplied.emit());
    this.#install(next);
    await pauseIfMany(next.rules);
    return next;
  }

  /** Changes the policy of the cluster. Repeats the change if another host has changed the policy meanwhile. */
  async #changeShared(shared: Store, step: Step): Promise<PolicyState> {
    const found = await shared.get(KEY);
    const next = await step((await readLargeState(found?.value)) ?? this.#state);
    if (next === undefined) return this.#catchUp(found).then(() => this.#state);
    this.#target.check(next.rules);
    await pauseIfMany(next.rules);
    if (!(await this.#writeSharedEntry(shared, next, found?.revision ?? 0)))
      return this.#changeShared(shared, step);
    this.#appliedStoreRevision = Math.max(this.#appliedStoreRevision, found?.revision ?? 0);
    await this.pending.follow(next);
    await this.#enforce(next);
    return next;
  }

  async #enforce(state: PolicyState): Promise<void> {
    await Promise.all(this.onPrepare.emit(state.rules));
    this.#apply(state);
    await Promise.all(this.onApplied.emit());
    await this.#installWithCopy(state);
  }

  /**
   * Makes `state` the current policy. The write of the local copy is started before any write of the listeners of
   * `onChange`.
   */
  async #installWithCopy(state: PolicyState): Promise<void> {
    await pauseIfMany(state.rules);
    const copied = this.#keepCopy(state);
    this.#install(state);
    await copied;
  }

  /**
   * Writes the shared entry. Returns false if it has another revision. If the response is lost, reads the entry to find
   * out whether the write succeeded.
   * @error OUTCOME_UNKNOWN The agent has sent a change of the policy to the cluster's etcd, but got no answer. So the
   * change may or may not take effect on all hosts. When etcd answers again, look at `weir policy get`, and repeat the
   * change if it is missing there.
   */
  async #writeSharedEntry(shared: Store, next: PolicyState, revision: number): Promise<boolean> {
    try {
      return await shared.compareAndSwap(KEY, next, revision);
    } catch (error) {
      if (!(error instanceof HostError)) throw error;
      const found = await shared.get(KEY).catch(() => {
        throw new HostError('OUTCOME_UNKNOWN', 'the shared store did not confirm the change', {
          cause: error,
          hint: 'it may take effect on all hosts; look at `weir policy get` when the store answers again',
        });
      });
      if (isSameJson(found?.value, next)) return true;
      throw error;
    }
  }

  /**
   * Writes the policy to the store of this host. While it still has a rule from `#corrected`, the old `meaning` is
   * stored with it, so that the next start of the agent warns about that rule again.
   */
  #store(state: PolicyState): Promise<unknown> {
    const isConfirmed = !state.rules.some((rule) => this.#corrected.has(rule));
    const meaning = isConfirmed ? MEANING : this.#meaning;
    return this.#records.put(KEY, meaning === undefined ? state : { ...state, meaning });
  }

  #install(state: PolicyState): void {
    this.#state = state;
    this.#problem = this.#localRollback = undefined;
    this.#changes.notify();
    this.onChange.emit();
  }

  /** Handles an event of the watch on the shared store. Never rejects. */
  async #follow(event: WatchEvent): Promise<void> {
    if (event.type === 'put' && event.entry.revision <= this.#appliedStoreRevision) return;
    if (event.type === 'resync') this.#appliedStoreRevision = 0;
    await this.#catchUp(event.type === 'put' ? event.entry : undefined);
  }

  /** Applies the shared policy, or publishes that of this host if there is none. Never rejects. */
  async #catchUp(entry?: Entry): Promise<void> {
    try {
      const found = entry ?? (await this.#shared?.get(KEY));
      if (found === undefined) await this.#publishOwnRules();
      else if (found.revision !== this.#appliedStoreRevision) await this.#applySharedEntry(found);
      this.isCaughtUp = true;
    } catch (error) {
      this.#problem = describeError(error);
      this.#log?.error('the policy of the cluster is not in force on this host', { reason: this.#problem });
    }
  }

  /**
   * Publishes this host's rules, if it has any, to a shared store without a policy. If another host was faster, applies
   * that host's.
   */
  async #publishOwnRules(): Promise<void> {
    const isPublished = this.#state.rules.length === 0 || (await this.#shared?.create(KEY, this.#state));
    if (isPublished === false) await this.#catchUp();
    else this.#problem = this.#localRollback = undefined;
  }

  async #applySharedEntry(entry: Entry): Promise<void> {
    const state = await readLargeState(entry.value);
    if (state === undefined)
      throw new Error('its entry in etcd is damaged: import the policy again with --replace-all');
    await this.pending.follow(state);
    if (this.pending.isOverdue(state)) return; // Its rollback is in progress.
    if (!isSameJson(state, this.#state)) {
      await Promise.all(this.onPrepare.emit(state.rules));
      this.#apply(state);
      this.#log?.info('applied the policy of the cluster', {
        revision: state.revision,
        rules: state.rules.length,
      });
      await Promise.all(this.onApplied.emit());
    }
    this.#appliedStoreRevision = entry.revision;
    await this.#installWithCopy(state);
  }

  /** Writes the local copy of the policy. A failure is only logged, because the shared store has the policy. */
  async #keepCopy(state: PolicyState): Promise<void> {
    try {
      await this.#store(state);
    } catch (error) {
      this.#log?.warn('cannot keep a copy of the policy', { reason: describeError(error) });
    }
  }
}
