/** The life cycle of one engine: it runs while its slots are in use. */
import { describeError } from '../../base/core/index.ts';
import type { Engine, Slot } from './engine.ts';
import { type ProxyProcess, stopProxyProcess } from './process.ts';
import { readRecords } from './process-record.ts';

export class Proxy {
  /** Its engine's own folder. */
  readonly folder: string;
  readonly #open: (namespace: string) => Engine;
  #engine: Engine | undefined;
  #stopping: Promise<void> | undefined;
  #failure: string | undefined;

  constructor(folder: string, open: (namespace: string) => Engine) {
    this.folder = folder;
    this.#open = open;
  }

  /** ID of a process that runs, also if an earlier agent has started it. */
  get pid(): number | undefined {
    return readRecords(this.folder)[0]?.pid;
  }

  /** Whether the proxy serves, or has to. */
  get isOpen(): boolean {
    return this.#engine !== undefined;
  }

  get isDue(): boolean {
    return this.#engine?.isDue === true;
  }

  /** Why the last rules are not in force. */
  get failure(): string | undefined {
    return this.#failure;
  }

  get process(): ProxyProcess | undefined {
    return this.#engine?.process;
  }

  get problem(): string | undefined {
    return this.#failure ?? this.#engine?.problem;
  }

  listenerOf(slot: number): number {
    return this.#engine?.listenerOf?.(slot) ?? slot;
  }

  /** Resolves to whether the proxy has the rules. */
  async apply(namespace: string, slots: readonly Slot[]): Promise<boolean> {
    try {
      await this.#endStopping();
      await (this.#engine ??= this.#open(namespace)).apply(slots);
      this.#failure = undefined;
    } catch (error) {
      this.#failure = describeError(error);
    }
    return this.#failure === undefined;
  }

  /** Lets the proxy finish its requests and end, without waiting for that. */
  stop(onFailure: (error: unknown) => void): void {
    const engine = this.#engine;
    this.#engine = this.#failure = undefined;
    this.#stopping ??= (engine?.stop() ?? stopProxyProcess(this.folder))
      .catch(onFailure)
      .finally(() => (this.#stopping = undefined));
  }

  /** Leaves a proxy that serves running. */
  async close(): Promise<void> {
    await this.#endStopping();
    await this.#engine?.close();
  }

  async #endStopping(): Promise<void> {
    if (this.#stopping === undefined) return;
    await stopProxyProcess(this.folder);
    await this.#stopping;
  }
}
