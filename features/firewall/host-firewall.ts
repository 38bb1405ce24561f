/**
 * Holds the state of this host's firewall (`weir firewall`), which decides who can reach the host's ports: its mode
 * (enforce, audit or off), and the rules of the policy that select this host. It keeps three things in line with that
 * state: the nftables table, weir's BPF programs, which check the traffic that the table does not see, and the file
 * from which the next boot loads the rules. The "guard" is a copy of the table that survives `nft flush ruleset`
 * (firewall-table.ts).
 *
 * A restart must not open the host, although the agent loads the policy late. So the constructor writes the table from
 * that file, and the firewall is then "restoring": `apply` only records new rules, and `commit` writes the result.
 * After that, a change writes the table first and then updates the BPF programs. If either step fails, the old rules
 * stay in force. The file is written last, and a failed write is retried in the background.
 *
 * Example: `weir firewall set @office:22` names an address set. `prepareRules` writes that set to the kernel in parts,
 * `apply` switches the table to the new rules in one transaction, and `save` writes firewall.json.
 */
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { describeError, fileVersion, HostError, KeyedLock, Listeners } from '../../base/core/index.ts';
import type { Log, Supervisor, Task } from '../../base/core/index.ts';
import type { Chain, nft } from '../../base/kernel/index.ts';
import { hostPolicyFrom, compileHostPolicy, namedSets, selectsHost } from '../../policy/index.ts';
import type { Host, HostPolicy, OwnPorts, Rule } from '../../policy/index.ts';
import type { Entries } from '../block/index.ts';
import { prepareDigest, type SetLookup, setMembership } from './address-sets.ts';
import { type FirewallCounters, FirewallTable } from './firewall-table.ts';
import {
  savedContent,
  FIREWALL_FILE,
  type FirewallMode,
  readSaved,
  type SavedFirewall,
  writeSaved,
} from './saved-firewall.ts';
import type { FirewallContent } from './table-content.ts';

type Table = Pick<FirewallTable, keyof FirewallTable>;

/** The longest interval between attempts to write the file after a write has failed. */
const SAVE_MS = 10_000;
const MAX_PART_FAILURES = 3;

export interface HostFirewallOptions {
  host: Host;
  stateDir: string;
  /** The source ports with which hosts masquerade containers. They tell another host's containers from its processes. */
  masqueradePorts: nft.PortRange;
  /** Returns the addresses of the other hosts of the cluster. */
  clusterHosts: () => readonly string[];
  /** Returns the ports that weir itself needs open, such as those of etcd and the tunnels (own-ports.ts). */
  ownPorts: () => OwnPorts;
  sets: SetLookup;
  /** Returns the TCP ports on which processes of this host listen. */
  listeningPorts: () => readonly number[];
  /** Returns the names of the uplinks, and of the bridges that are not Docker's. */
  exits: () => readonly string[];
  /** Passes the mode to the BPF programs. If it throws, they keep the previous mode. */
  applyMode: (mode: FirewallMode, host: Host) => void;
  supervisor: Supervisor;
  log: Log;
  /** The table to write. Default: the real one in the kernel. */
  table?: Table;
}

export class HostFirewall {
  /** Called after the rules of this host, the mode or the hosts of the cluster have changed. */
  readonly onChanged = new Listeners();
  readonly host: Host;
  readonly #options: HostFirewallOptions;
  readonly #table: Table;
  readonly #lock = new KeyedLock();
  #state: SavedFirewall;
  #policy: HostPolicy;
  /** The table for `#state`. It is undefined if the host needs none: it has no rules, or the mode is `off`. */
  #content: FirewallContent | undefined;
  /** The content of the file; undefined if it is damaged. */
  #saved: SavedFirewall | undefined;
  /** The version of the file when it was last read or written. */
  #version: string | undefined;
  /** True until `commit`. Meanwhile, the table that an earlier process or the boot has written stays in force. */
  #isRestoring = true;
  /** Whether `#catchUp` is running, which writes or compares large address sets in the background. */
  #isCatchingUp = false;
  #tableProblem: string | undefined;
  #fileProblem: string | undefined;
  #retry: Task | undefined;

  /** Writes the saved table at once, in case nothing has done so since the boot. Does not throw. */
  constructor(options: HostFirewallOptions) {
    this.#options = options;
    this.#table = options.table ?? new FirewallTable();
    this.#saved = this.#readFile();
    this.#version = fileVersion(join(options.stateDir, FIREWALL_FILE));
    const formerName = this.#saved?.name ?? options.host.name;
    this.host = formerName === options.host.name ? options.host : { ...options.host, formerName };
    this.#state = this.#saved ?? this.#stateToSave('enforce', []);
    this.#policy = this.#compile(this.#state);
    this.#content = this.#contentOf(this.#state);
    if (this.#content !== undefined) {
      this.#table.resume(this.#content);
      this.#tryWriteTable();
    }
    options.applyMode(this.mode, this.host);
  }

  get mode(): FirewallMode {
    return this.#state.mode;
  }

  /** The compiled rules of this host, regardless of the mode. */
  get policy(): HostPolicy {
    return this.#policy;
  }

  /** The previous name of this host, as long as a rule selects it only by that name. */
  get formerName(): string | undefined {
    return this.#state.name === this.host.name ? undefined : this.#state.name;
  }

  /** The reason why the table is not in force; undefined if it is. */
  get tableProblem(): string | undefined {
    return this.#tableProblem;
  }

  /** The conntrack labels that mark connections which the current rules have allowed; undefined without a table. */
  get stamp(): readonly number[] | undefined {
    return this.#content?.stamp;
  }

  /** Whether the table is still learning the present UDP clients (udp-clients.ts). */
  get isRecalling(): boolean {
    return this.#table.isRecalling;
  }

  get guard(): FirewallTable['guard'] {
    return this.#table.guard;
  }

  /** The error from writing the file. While it is set, the next boot would load outdated rules. */
  get fileProblem(): string | undefined {
    return this.#fileProblem;
  }

  /** Returns the file for the next boot if another program has deleted or changed it. */
  changedFile(): string | undefined {
    const file = join(this.#options.stateDir, FIREWALL_FILE);
    return this.#fileProblem === undefined && fileVersion(file) !== this.#version ? file : undefined;
  }

  /** Returns what this host's policy would be with these rules. */
  policyOf(rules: readonly Rule[]): HostPolicy {
    const { ownPorts, sets } = this.#options;
    return compileHostPolicy(rules, { ...this.host, ownPorts: ownPorts(), inSet: setMembership(sets) });
  }

  isClusterHost(address: string): boolean {
    return this.#options.clusterHosts().includes(address);
  }

  /** Returns undefined if the host has no table. */
  counters(): FirewallCounters | undefined {
    return this.#content && this.#table.counters();
  }

  /**
   * Writes the large sets that these rules need, in parts, yielding to the event loop in between. No verdict changes.
   * Call `apply` as soon as it resolves, or else the sets are deleted again. Never rejects.
   */
  async prepareRules(rules: readonly Rule[]): Promise<void> {
    const names = namedSets(rules);
    if (names.length === 0) return;
    for (const name of names) await prepareDigest(this.#options.sets(name));
    await this.#writeSetsInAdvance(() =>
      savedContent(this.#stateToSave(this.mode, this.policyOf(rules).rules), this.#options.sets),
    );
  }

  /** Writes the next version of a set in advance, as `prepareRules` does. Call `followSets` afterwards. */
  async prepareSet(name: string, next: Entries): Promise<void> {
    await prepareDigest(next);
    const sets: SetLookup = (each) => (each === name ? next : this.#options.sets(each));
    await this.#writeSetsInAdvance(() => savedContent(this.#state, sets));
  }

  /**
   * Writes the table for the rules of a policy, and calls `then`, which gives them to the programs. If either throws, the
   * former rules stay in force. Throws HostError FIREWALL_FAILED.
   */
  apply(rules: readonly Rule[], then: () => void): void {
    this.#change(this.#stateToSave(this.mode, this.policyOf(rules).rules), then);
    if (!this.#isRestoring) void this.save();
  }

  /**
   * Changes the mode. When it resolves, the mode is in force, and saved unless `fileProblem` is set: a full disk must
   * not prevent recovery from a lock-out. If it rejects, the previous mode stays.
   */
  async setMode(mode: FirewallMode): Promise<void> {
    await this.#lock.run('mode', async () => {
      if (mode !== 'off')
        await this.#writeSetsInAdvance(() => savedContent({ ...this.#state, mode }, this.#options.sets));
      this.#change({ ...this.#state, mode }, () => this.#options.applyMode(mode, this.host));
    });
    await this.settle();
  }

  /**
   * Resolves when the last change is saved, and a new table knows all present UDP clients. A command waits for this, so
   * that a `conntrack -F` after it cannot lose a client. Never rejects: the status reports what has failed.
   */
  async settle(): Promise<void> {
    const warn = (error: unknown): void =>
      this.#options.log.warn('cannot record the present UDP clients', { reason: describeError(error) });
    await Promise.all([this.save(), this.#inParts(() => this.#table.recallPart()).catch(warn)]);
  }

  /** Ends restoring, then writes the table and the file for the current rules and cluster hosts. Never rejects. */
  commit(): Promise<void> {
    this.#isRestoring = false;
    this.#setState(this.#stateToSave(this.mode, this.#state.rules));
    this.#tryWriteTable();
    return this.save();
  }

  /** Updates the table if the cluster's hosts, weir's own ports or this host's bridges have changed. Does not throw. */
  review(): void {
    if (this.#isRestoring || isDeepStrictEqual(this.#stateToSave(this.mode, this.#state.rules), this.#state))
      return;
    void this.commit();
  }

  /** Updates the table after an address set has changed. Does not throw. */
  followSets(): void {
    if (!this.#isRestoring) void this.commit();
  }

  /** Writes what differs from the kernel's `chains`. Throws KernelError. */
  repair(chains?: readonly Chain[]): void {
    try {
      if (this.#content !== undefined || !this.#isRestoring) this.#table.write(this.#content, chains);
      this.#tableProblem = undefined;
      void this.#catchUp();
    } catch (error) {
      this.#tableProblem = describeError(error);
      throw error;
    }
  }

  /** Writes the table again if it is gone, as after `nft flush ruleset`. Does not throw: `repair` reports failures. */
  restoreIfGone(): void {
    if (this.#content === undefined || this.#tableProblem !== undefined) return;
    try {
      if (this.#table.exists()) return;
      this.repair();
      this.#options.log.warn('another program has deleted the host firewall, so it was written again');
    } catch (error) {
      this.#tableProblem = describeError(error);
    }
  }

  /** Writes the file if it is outdated. Never rejects: `fileProblem` has the error. */
  async save(): Promise<void> {
    const run = (): Promise<void> => this.#lock.run('file', () => this.#writeFile());
    try {
      await run();
    } catch (error) {
      this.#fileProblem = describeError(error);
      this.#retry ??= this.#options.supervisor.start({
        name: 'save the host firewall',
        run,
        maxRetryMs: SAVE_MS,
      });
      this.#retry.wake();
    }
  }

  /** Stops all updates, because the agent may start again in this process. The table stays in force. */
  async close(): Promise<void> {
    this.#isRestoring = true;
    await this.#lock.run('sets', async () => {});
    if (this.#table.isRebuilding) {
      // The table must not depend on the guard's process while no agent runs.
      this.#table.resume(undefined);
      this.#tryWriteTable();
    }
    if (this.#fileProblem !== undefined) await this.save();
    await this.#lock.run('file', async () => this.#table.close());
    await this.#retry?.stop();
  }

  /**
   * Resolves when the large sets of a future content are written. Unless the caller uses them in the same turn of the
   * event loop, they are deleted again.
   */
  #writeSetsInAdvance(futureContent: () => FirewallContent | undefined): Promise<void> {
    return new Promise((resolve) => {
      const run = async (): Promise<void> => {
        if (this.#isRestoring || !this.#table.stage(futureContent())) return;
        try {
          // The checks of the change have already taken time in this turn of the event loop, so let other work run
          // first. That takes two calls: if an API request has started the change, the first one resolves before any
          // other request is read.
          await nextTurn();
          await nextTurn();
          this.#table.write(this.#content);
          await this.#inParts(() => this.#table.writePart());
          resolve();
          await nextTurn();
        } finally {
          this.#table.stage(undefined);
          this.#table.write(this.#content);
          void this.#catchUp();
        }
      };
      // only a warning: the change itself writes whatever is missing, and reports its own failure
      const warn = (error: unknown): void =>
        this.#options.log.warn('cannot write a set in advance', { reason: describeError(error) });
      void this.#lock.run('sets', run).catch(warn).finally(resolve);
    });
  }

  /** Completes the work that the table has postponed, if any. Never rejects. */
  async #catchUp(): Promise<void> {
    if (this.#isRestoring || this.#isCatchingUp || !this.#table.isBehind) return;
    this.#isCatchingUp = true;
    const run = (): Promise<void> => this.#inParts(() => this.#table.catchUp());
    // After a failure, the next write does the rest at once, and reports what remains.
    await this.#lock.run('sets', run).catch(() => this.#table.resume(undefined));
    this.#isCatchingUp = false;
    if (!this.#isRestoring) this.#tryWriteTable();
  }

  /**
   * Calls `part` once in each turn of the event loop, until it returns false. A part fails if another program has just
   * deleted the table, which a restart of nftables.service does twice. So the table is then written again.
   */
  async #inParts(part: () => boolean): Promise<void> {
    for (let failures = 0; !this.#isRestoring; await nextTurn())
      try {
        if (!part()) return;
      } catch (error) {
        if (++failures > MAX_PART_FAILURES) throw error;
        this.#table.write(this.#content);
      }
  }

  #contentOf(state: SavedFirewall): FirewallContent | undefined {
    const { sets, listeningPorts } = this.#options;
    return savedContent(state, sets, state.rules.length === 0 ? [] : listeningPorts());
  }

  #compile(state: SavedFirewall): HostPolicy {
    return hostPolicyFrom(state.rules, { ...state, inSet: setMembership(this.#options.sets) });
  }

  /**
   * Writes the table for a new state, calls `then`, and makes the state current. If `then` throws, it writes the old
   * table again.
   */
  #change(next: SavedFirewall, then: () => void): void {
    if (isDeepStrictEqual(next, this.#state)) return then();
    if (this.#isRestoring) {
      then();
      this.#state = next;
      this.#policy = this.#compile(next);
      return;
    }
    const content = this.#contentOf(next);
    this.#replaceTable(content);
    try {
      then();
    } catch (error) {
      this.#tryWriteTable();
      throw error;
    }
    this.#setState(next, content);
  }

  /**
   * @error FIREWALL_FAILED The kernel has refused the nftables table with the rules of the [host
   * firewall](host-firewall.md), so the previous rules stay in force. Check that the kernel has the modules `nft_ct`,
   * `nft_fib_inet`, `nft_limit`, `nft_log`, `nft_chain_nat` and `nfnetlink_log`.
   */
  #replaceTable(content: FirewallContent | undefined): void {
    try {
      this.#table.write(content);
      this.#tableProblem = undefined;
      void this.#catchUp();
    } catch (error) {
      throw new HostError('FIREWALL_FAILED', 'cannot write the host firewall', { cause: error });
    }
  }

  /** Makes a state the current one in memory, and notifies the listeners. It writes nothing. */
  #setState(state: SavedFirewall, content = this.#contentOf(state)): void {
    this.#state = state;
    this.#policy = this.#compile(state);
    this.#content = content;
    this.onChanged.emit();
  }

  #tryWriteTable(): void {
    try {
      this.repair();
    } catch {
      this.#options.log.error('the host firewall is not in force', { reason: this.#tableProblem });
    }
  }

  async #writeFile(): Promise<void> {
    const state = this.#state;
    const { stateDir } = this.#options;
    const version = (): string | undefined => fileVersion(join(stateDir, FIREWALL_FILE));
    if (!isDeepStrictEqual(state, this.#saved) || version() !== this.#version)
      await writeSaved(stateDir, state);
    [this.#saved, this.#version] = [state, version()];
    this.#fileProblem = undefined;
  }

  /** Returns the saved state, the default state if there is no file, or undefined if the file is damaged. */
  #readFile(): SavedFirewall | undefined {
    try {
      return readSaved(this.#options.stateDir) ?? this.#stateToSave('enforce', []);
    } catch (error) {
      this.#options.log.warn('the host firewall has the mode enforce now', { reason: describeError(error) });
      return undefined;
    }
  }

  /**
   * Returns all that the table depends on. A host without rules has no table. Its state then leaves out the cluster's
   * hosts, its bridges and weir's own ports, so that a change of these does not write the file again.
   */
  #stateToSave(mode: FirewallMode, rules: SavedFirewall['rules']): SavedFirewall {
    const { host, masqueradePorts } = this.#options;
    const clusterHosts = rules.length === 0 ? [] : this.#options.clusterHosts().toSorted();
    const ownBridges =
      rules.length === 0 ? [] : this.#options.exits().filter((each) => each.startsWith('br-'));
    // The former name is kept while a rule selects the host only by it, so that renaming the host opens no port.
    const name = rules.every(({ rule }) => selectsHost(rule, host))
      ? host.name
      : (this.host.formerName ?? host.name);
    return {
      mode,
      name,
      rules,
      clusterHosts,
      ownBridges,
      storePorts: host.storePorts ?? [],
      ownPorts: rules.length === 0 ? { cluster: [], world: [] } : this.#options.ownPorts(),
      masqueradePorts,
    };
  }
}
