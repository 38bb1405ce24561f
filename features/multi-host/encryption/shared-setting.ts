/**
 * Reads, watches and changes the cluster's encryption setting (setting.ts) in the shared store.
 * `weir cluster encryption` changes it on one host, and all others learn of that through the watch. The local store has
 * a copy, so that an agent that starts while the shared store is not reachable knows whether to encrypt.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Listeners } from '../../../base/core/index.ts';
import { HOSTS } from '../../../cluster/index.ts';
import type { HostFacts } from '../../../network/datapath/index.ts';
import type { Entry, Store, Watch } from '../../../base/kvstore/index.ts';
import { advanced, commanded, isSetting, encryptionMode, OFF } from './setting.ts';
import type { Command, Setting } from './setting.ts';

export const KEY = 'encryption/setting';
const COPY = `cluster/${KEY}`;
/** Time after which a host starts without the shared store. */
const RESTORE_MS = 1_000;

export class SharedSetting {
  readonly onChange = new Listeners();
  /** The current setting. On a new host, it is undefined until the shared store was read. */
  current: Setting | undefined;
  readonly #shared: Store;
  readonly #local: Store;
  #copied: Setting | undefined;
  /** Set while the shared store has lost the setting: the revision of its outdated entry, or 0 if it has no entry. */
  #outdatedRevision: number | undefined;
  #watch: Watch | undefined;

  constructor({ shared, local }: { shared: Store; local: Store }) {
    this.#shared = shared;
    this.#local = local;
  }

  /** Whether this host has never run in the cluster. */
  async isNewHost(): Promise<boolean> {
    const { length } = await this.#local.list(`cluster/${HOSTS}`);
    return length === 0 && (await this.#local.get(COPY)) === undefined;
  }

  /** Sets `current` from the local copy. A new host reads the shared store instead, for at most a second. */
  async restore(): Promise<void> {
    const copy = (await this.#local.get(COPY))?.value;
    if (isSetting(copy)) this.current = this.#copied = copy;
    // A host that knows other hosts but has no copy was upgraded from a version without encryption.
    else if ((await this.#local.list(`cluster/${HOSTS}`)).length > 0) this.current = OFF;
    else {
      const read = this.#shared.get(KEY).then(
        (entry) => this.#follow(entry),
        () => {}, // `open` reads it later
      );
      await Promise.race([read, sleep(RESTORE_MS, undefined, { ref: false })]);
    }
  }

  open(): void {
    this.#watch = this.#shared.watch(KEY, (event) => {
      if (event.type === 'resync') this.#follow(event.entries.find(({ key }) => key === KEY));
      else this.#follow(event.type === 'put' ? event.entry : undefined);
    });
  }

  close(): void {
    this.#watch?.close();
  }

  /** Whether the shared store has lost the setting, so that `repair` must write it again. */
  get isLost(): boolean {
    return this.#outdatedRevision !== undefined;
  }

  /** Writes the local copy, if it differs. */
  async keepCopy(setting: Setting): Promise<void> {
    if (setting === this.#copied) return;
    await this.#local.put(COPY, setting);
    this.#copied = setting;
  }

  /** Applies a command. Rejects if the shared store is not reachable. */
  async change(command: Command): Promise<void> {
    for (;;) {
      const entry = await this.#shared.get(KEY);
      this.#follow(entry);
      const next = commanded(this.current ?? OFF, command);
      if (next === undefined) return;
      // If another host has changed the setting since the read, the loop applies the command to the new one.
      if (await this.#shared.compareAndSwap(KEY, next, entry?.revision ?? 0)) return this.#set(next);
    }
  }

  /** Begins the next phase if the records of all hosts show that they have completed the current one. */
  async advance(): Promise<void> {
    const [entry, hosts] = [await this.#shared.get(KEY), await this.#shared.list(HOSTS)];
    if (entry === undefined || !isSetting(entry.value)) return;
    const [{ step }, next] = [entry.value, advanced(entry.value)];
    const isCompleted = hosts.every(
      ({ value }) => (value as HostFacts | undefined)?.encryption?.completed === step,
    );
    if (next !== undefined && isCompleted) await this.#shared.compareAndSwap(KEY, next, entry.revision);
  }

  /** Writes the setting again if the shared store has lost it, as after a restore of etcd from an old backup. */
  async repair(): Promise<void> {
    const revision = this.#outdatedRevision;
    if (revision === undefined) return;
    await this.#shared.compareAndSwap(KEY, this.current, revision);
    if (this.#outdatedRevision === revision) this.#outdatedRevision = undefined;
  }

  /**
   * Adopts the setting of the shared store. A store that was restored from a backup may have an earlier `step` than
   * this host, and must not turn encryption off with it. So while encryption is required, such a setting is not
   * adopted, and `repair` overwrites it.
   */
  #follow(entry: Entry | undefined): void {
    const setting = isSetting(entry?.value) ? entry.value : OFF;
    const { current } = this;
    const isLost =
      current !== undefined && encryptionMode(current) === 'required' && setting.step < current.step;
    this.#outdatedRevision = isLost ? (entry?.revision ?? 0) : undefined;
    if (!isLost) this.#set(setting);
  }

  #set(setting: Setting): void {
    if (JSON.stringify(setting) === JSON.stringify(this.current)) return;
    this.current = setting;
    this.onChange.emit();
  }
}
