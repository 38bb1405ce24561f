/** Puts the rules that select this host into force: in the table, and in the file for the next boot. */
import { isDeepStrictEqual } from 'node:util';
import { describeError, HostError, KeyedLock, Listeners } from '../../base/core/index.ts';
import type { Log, Supervisor, Task } from '../../base/core/index.ts';
import type { Chain, nft, TableContent } from '../../base/kernel/index.ts';
import { hostPolicyFrom, compileHostPolicy, selectsHost } from '../../policy/index.ts';
import type { Host, HostPolicy, OwnPorts, Rule } from '../../policy/index.ts';
import { type SetLookup, setMembership } from './address-sets.ts';
import { type FirewallCounters, FirewallTable } from './firewall-table.ts';
import {
  savedContent,
  type FirewallMode,
  readSaved,
  type SavedFirewall,
  writeSaved,
} from './saved-firewall.ts';

type Table = Pick<FirewallTable, 'guard' | 'write' | 'exists' | 'counters' | 'close'>;

export interface HostFirewallOptions {
  host: Host;
  stateDir: string;
  masqueradePorts: nft.PortRange;
  /** Returns the addresses of the other hosts of the cluster. */
  clusterHosts: () => readonly string[];
  ownPorts: () => OwnPorts;
  sets: SetLookup;
  /** Returns the names of the uplinks, and of the bridges that are not Docker's. */
  exits: () => readonly string[];
  /** Gives the mode to the programs. If it throws, they keep the former one. */
  applyMode: (mode: FirewallMode, host: Host) => void;
  supervisor: Supervisor;
  log: Log;
  /** Default: the one in the kernel. */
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
  #content: TableContent | undefined;
  /** What the file has; undefined if it is damaged. */
  #saved: SavedFirewall | undefined;
  /** Until `commit`, the table of the earlier process or of the boot stays. */
  #isRestoring = true;
  #tableProblem: string | undefined;
  #fileProblem: string | undefined;
  #retry: Task | undefined;

  /** Writes the saved table at once, in case nothing has done so since the boot. Does not throw. */
  constructor(options: HostFirewallOptions) {
    this.#options = options;
    this.#table = options.table ?? new FirewallTable();
    this.#saved = this.#read();
    const formerName = this.#saved?.name ?? options.host.name;
    this.host = formerName === options.host.name ? options.host : { ...options.host, formerName };
    this.#state = this.#saved ?? this.#stateToSave('enforce', []);
    this.#policy = this.#compile(this.#state);
    this.#content = savedContent(this.#state, this.#options.sets);
    if (this.#content !== undefined) this.#tryWrite();
    options.applyMode(this.mode, this.host);
  }

  get mode(): FirewallMode {
    return this.#state.mode;
  }

  /** What the rules say, whatever the mode is. */
  get policy(): HostPolicy {
    return this.#policy;
  }

  /** The name that this host had before, as long as a rule selects it only by that. */
  get formerName(): string | undefined {
    return this.#state.name === this.host.name ? undefined : this.#state.name;
  }

  /** Why the table is not in force. */
  get tableProblem(): string | undefined {
    return this.#tableProblem;
  }

  get guard(): FirewallTable['guard'] {
    return this.#table.guard;
  }

  /** Why the next boot would not load the present table. */
  get fileProblem(): string | undefined {
    return this.#fileProblem;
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
   * Writes the table for the rules of a policy, and calls `then`, which gives them to the programs. If either throws, the
   * former rules stay in force. Throws HostError FIREWALL_FAILED.
   */
  apply(rules: readonly Rule[], then: () => void): void {
    this.#change(this.#stateToSave(this.mode, this.policyOf(rules).rules), then);
    if (!this.#isRestoring) void this.save();
  }

  /** In force and stored when it resolves. If it rejects, the former mode stays. */
  setMode(mode: FirewallMode): Promise<void> {
    const change = (to: FirewallMode): void =>
      this.#change({ ...this.#state, mode: to }, () => this.#options.applyMode(to, this.host));
    return this.#lock.run('file', async () => {
      const before = this.mode;
      change(mode);
      await this.#write().catch((error: unknown) => {
        change(before);
        throw error;
      });
    });
  }

  /** Ends restoring, and follows the hosts of the cluster from now on. Never rejects. */
  commit(): Promise<void> {
    this.#isRestoring = false;
    this.#adopt(this.#stateToSave(this.mode, this.#state.rules));
    this.#tryWrite();
    return this.save();
  }

  /** Call it after the hosts of the cluster, or the devices of this one, may have changed. Does not throw. */
  review(): void {
    if (this.#isRestoring || isDeepStrictEqual(this.#stateToSave(this.mode, this.#state.rules), this.#state))
      return;
    void this.commit();
  }

  /** Call it after a set has changed. Does not throw. */
  followSets(): void {
    if (!this.#isRestoring) void this.commit();
  }

  /** Writes what differs from the kernel's `chains`. Throws KernelError. */
  repair(chains?: readonly Chain[]): void {
    try {
      if (this.#content !== undefined || !this.#isRestoring) this.#table.write(this.#content, chains);
      this.#tableProblem = undefined;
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
    const run = (): Promise<void> => this.#lock.run('file', () => this.#write());
    try {
      await run();
    } catch (error) {
      this.#fileProblem = describeError(error);
      this.#retry ??= this.#options.supervisor.start({ name: 'save the host firewall', run });
      this.#retry.wake();
    }
  }

  /** The table stays in force, and no later event changes it: the agent may start again in this process. */
  async close(): Promise<void> {
    this.#isRestoring = true;
    await this.#lock.run('file', async () => this.#table.close());
    await this.#retry?.stop();
  }

  #compile(state: SavedFirewall): HostPolicy {
    return hostPolicyFrom(state.rules, { ...state, inSet: setMembership(this.#options.sets) });
  }

  #change(next: SavedFirewall, then: () => void): void {
    if (isDeepStrictEqual(next, this.#state)) return then();
    if (this.#isRestoring) {
      then();
      this.#state = next;
      this.#policy = this.#compile(next);
      return;
    }
    const content = savedContent(next, this.#options.sets);
    this.#replace(content);
    try {
      then();
    } catch (error) {
      this.#tryWrite();
      throw error;
    }
    this.#adopt(next, content);
  }

  /**
   * @error FIREWALL_FAILED The kernel has refused the table of the [host firewall](host-firewall.md), so the former
   * rules stay in force. The table needs the modules `nft_ct`, `nft_fib_inet`, `nft_limit`, `nft_log` and
   * `nfnetlink_log`.
   */
  #replace(content: TableContent | undefined): void {
    try {
      this.#table.write(content);
      this.#tableProblem = undefined;
    } catch (error) {
      throw new HostError('FIREWALL_FAILED', 'cannot write the host firewall', { cause: error });
    }
  }

  #adopt(state: SavedFirewall, content = savedContent(state, this.#options.sets)): void {
    this.#state = state;
    this.#policy = this.#compile(state);
    this.#content = content;
    this.onChanged.emit();
  }

  #tryWrite(): void {
    try {
      this.repair();
    } catch {
      this.#options.log.error('the host firewall is not in force', { reason: this.#tableProblem });
    }
  }

  async #write(): Promise<void> {
    const state = this.#state;
    if (!isDeepStrictEqual(state, this.#saved)) await writeSaved(this.#options.stateDir, state);
    this.#saved = state;
    this.#fileProblem = undefined;
  }

  #read(): SavedFirewall | undefined {
    try {
      return readSaved(this.#options.stateDir) ?? this.#stateToSave('enforce', []);
    } catch (error) {
      this.#options.log.warn('the host firewall has the mode enforce now', { reason: describeError(error) });
      return undefined;
    }
  }

  #stateToSave(mode: FirewallMode, rules: SavedFirewall['rules']): SavedFirewall {
    const { host, masqueradePorts } = this.#options;
    const clusterHosts = rules.length === 0 ? [] : this.#options.clusterHosts().toSorted();
    const ownBridges =
      rules.length === 0 ? [] : this.#options.exits().filter((each) => each.startsWith('br-'));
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
