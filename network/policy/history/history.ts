/**
 * Remembers the last revisions of the policy for `weir policy history` and `weir policy revert`.
 *
 * A change only adds to a queue. `save` and `share` run in the background, so that neither a full disk nor a slow etcd
 * delays or refuses a change. In a cluster, the host that has made a revision publishes it. A host with an earlier
 * release does not, so the others publish what they have seen of it, without an origin.
 */
import { type api, HostError, isSameJson, KeyedLock, Listeners } from '../../../base/core/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { Rule } from '../../../policy/index.ts';
import type { PolicyRepository } from '../repository.ts';
import type { Rollback } from '../rollback.ts';
import type { PolicyState } from '../state.ts';
import { changeSummary } from './changes.ts';
import { type HistoryEntry, MAX_REVISIONS, packRules, unpackRules } from './entry.ts';
import { HistoryFiles } from './files.ts';
import { publish, sharedEntries, sharedRules, withdraw } from './shared.ts';

interface Options {
  folder: string;
  /** Name of this host. */
  host: string;
  policy: PolicyRepository;
  rollback: Pick<Rollback, 'undone'>;
  cluster: { name: string; store: Store } | undefined;
}

/** A revision that has been in force here, and is not in the history yet. */
interface Noted {
  entry: HistoryEntry;
  rules: readonly Rule[];
  /** The rules of the revision before it, unless this host has missed that one. */
  before: readonly Rule[] | undefined;
}

export class PolicyHistory {
  /** Called when there is something to save, and whether it is from this host. */
  readonly onChange = new Listeners<[isOwn: boolean]>();
  readonly #options: Options;
  readonly #files: HistoryFiles;
  readonly #lock = new KeyedLock();
  readonly #entries = new Map<number, HistoryEntry>();
  readonly #noted: Noted[] = [];
  /** The rules that are not on the disk yet, by revision. */
  readonly #unsaved = new Map<number, Buffer>();
  #savedIndex = '';
  /** Whether the entries have the cluster's numbers. Those of a host that has just joined mean other rules. */
  #isOfCluster = false;
  #last: PolicyState | undefined;

  constructor(options: Options) {
    this.#options = options;
    this.#files = new HistoryFiles(options.folder);
  }

  /** Reads the history from before a restart, and starts to follow the policy, which must be loaded. */
  async load(): Promise<void> {
    const index = await this.#files.readIndex();
    this.#savedIndex = JSON.stringify(index);
    this.#isOfCluster = index.cluster !== undefined && index.cluster === this.#options.cluster?.name;
    for (const entry of index.entries) this.#entries.set(entry.revision, entry);
    this.#note();
    this.#options.policy.onChange.add(() => this.#note());
  }

  /** Names the request that has made a revision. It has no effect on a revision of another host. */
  attribute(revision: number, request: Omit<api.PolicyOrigin, 'host'>): void {
    const { host } = this.#options;
    const entry =
      this.#noted.findLast((each) => each.entry.revision === revision && each.entry.origin)?.entry ??
      this.#entries.get(revision);
    if (entry?.origin?.host !== host) return;
    entry.origin = { host, ...request };
    this.onChange.emit(true);
  }

  /** Returns the entries, oldest first. Without etcd, they are those that this host knows. */
  async list(): Promise<api.PolicyHistory> {
    const isComplete = await this.share();
    return { revision: this.#options.policy.revision, revisions: this.#sorted(), isComplete };
  }

  /** Returns the rules of a revision that `list` has returned; undefined if they are lost or out of reach. */
  async rulesOf(revision: number): Promise<Rule[] | undefined> {
    if (!this.#entries.has(revision)) return undefined;
    const own = await unpackRules(await this.#packed(revision));
    const store = this.#options.cluster?.store;
    if (own !== undefined || store === undefined || store.isConnected === false) return own;
    return unpackRules(await sharedRules(store, revision));
  }

  /** Writes what has changed to the disk. If it rejects, that stays in memory for the next call. */
  async save(): Promise<void> {
    await this.#addNoted();
    await this.#lock.run('local', async () => {
      for (const [revision, packed] of this.#unsaved) {
        await this.#files.writeRules(revision, packed);
        this.#unsaved.delete(revision);
      }
      const cluster = this.#isOfCluster ? this.#options.cluster?.name : undefined;
      const index = { cluster, entries: this.#sorted() };
      const text = JSON.stringify(index);
      if (text === this.#savedIndex) return;
      await this.#files.writeIndex(index);
      await this.#files.keepOnly([...this.#entries.keys()]);
      this.#savedIndex = text;
    });
  }

  /** Exchanges entries with the cluster, if there is one. Returns false if etcd does not answer. */
  async share(): Promise<boolean> {
    const { cluster, policy } = this.#options;
    // This is read first, so that the cluster's policy is among the revisions that are added next.
    const { isCaughtUp } = policy;
    await this.#addNoted();
    if (cluster === undefined) return true;
    if (!isCaughtUp || cluster.store.isConnected === false) return false;
    this.#isOfCluster = true;
    try {
      await this.#lock.run('shared', () => this.#exchange(cluster.store));
      return true;
    } catch (error) {
      if (error instanceof HostError) return false;
      throw error;
    }
  }

  async #exchange(store: Store): Promise<void> {
    const shared = new Map((await sharedEntries(store)).map((entry) => [entry.revision, entry]));
    for (const [revision, entry] of shared)
      if (this.#entries.get(revision)?.origin?.host !== this.#options.host)
        this.#entries.set(revision, entry);
    this.#trim();
    for (const entry of this.#sorted())
      if (!isSameJson(entry, shared.get(entry.revision)))
        await publish(store, entry, await this.#packed(entry.revision));
    for (const revision of shared.keys()) if (!this.#entries.has(revision)) await withdraw(store, revision);
  }

  #note(): void {
    const { policy, rollback, host } = this.#options;
    const [last, { revision, rules }] = [this.#last, policy.state];
    this.#last = policy.state;
    // A confirmation and the echo of etcd's watch bring the same revision again.
    if (last?.revision === revision && (this.#isOfCluster || isSameJson(last.rules, rules))) return;
    const event = rollback.undone === undefined ? 'policy.change' : 'policy.rollback';
    const entry: HistoryEntry = {
      revision,
      time: new Date().toISOString(),
      rules: rules.length,
      ...(policy.isMadeHere && { origin: { host, event } }),
    };
    this.#noted.push({ entry, rules, before: last?.revision === revision - 1 ? last.rules : undefined });
    this.onChange.emit(policy.isMadeHere);
  }

  #addNoted(): Promise<void> {
    return this.#lock.run('local', async () => {
      // An item leaves the queue only afterwards, so that `attribute` finds it at any time.
      for (; this.#noted.length > 0; this.#noted.shift()) await this.#add(this.#noted[0]!);
    });
  }

  async #add({ entry, rules, before }: Noted): Promise<void> {
    const { revision, origin } = entry;
    const stored =
      origin === undefined && this.#entries.has(revision) ? await this.#packed(revision) : undefined;
    if (isSameJson(await unpackRules(stored), rules)) return;
    const hasJoined = !this.#isOfCluster && this.#options.cluster !== undefined && origin === undefined;
    // Numbers get a new meaning when a cluster's policy replaces this host's, or an older store is put back.
    if (!this.#isOfCluster) await this.#forgetFrom(hasJoined ? 0 : revision);
    this.#unsaved.set(revision, await packRules(rules));
    if (before !== undefined && !hasJoined) entry.summary = changeSummary(before, rules);
    if (origin !== undefined || !this.#entries.has(revision)) this.#entries.set(revision, entry);
    this.#trim();
  }

  async #forgetFrom(first: number): Promise<void> {
    const outdated = [...this.#entries.keys()].filter((revision) => revision >= first);
    for (const revision of outdated) this.#forget(revision);
    if (outdated.length > 0) await this.#files.keepOnly([...this.#entries.keys()]);
  }

  #trim(): void {
    for (const { revision } of this.#sorted().slice(0, -MAX_REVISIONS)) this.#forget(revision);
  }

  #forget(revision: number): void {
    this.#entries.delete(revision);
    this.#unsaved.delete(revision);
  }

  async #packed(revision: number): Promise<Buffer | undefined> {
    return this.#unsaved.get(revision) ?? this.#files.readRules(revision);
  }

  #sorted(): HistoryEntry[] {
    return [...this.#entries.values()].toSorted((a, b) => a.revision - b.revision);
  }
}
