/**
 * Starts a proxy for L7 rules when it first gets rules, remembers why an update has failed, and stops the proxy in the
 * background when it is no longer needed. requests.ts has one `Proxy` for HTTP and TLS, and one for Kafka.
 *
 * A `Proxy` exists as long as the agent, also while no process runs. It wraps an `Engine`, the object that controls a
 * particular program (HAProxy, Envoy or weir's Kafka proxy), and creates a new one after each stop.
 */
import { describeError } from '../../base/core/index.ts';
import type { Engine, Slot } from './engine.ts';
import { type ProxyProcess, stopProxyProcess, readRecords } from '../../base/process/index.ts';

export class Proxy {
  /** The folder that belongs to this engine. */
  readonly folder: string;
  readonly #openEngine: (namespace: string) => Engine;
  #engine: Engine | undefined;
  #stopping: Promise<void> | undefined;
  #failure: string | undefined;

  constructor(folder: string, open: (namespace: string) => Engine) {
    this.folder = folder;
    this.#openEngine = open;
  }

  /** The ID of a running process, also if an earlier agent has started it. */
  get pid(): number | undefined {
    return readRecords(this.folder)[0]?.pid;
  }

  /** Whether the engine is open: the proxy serves, or should. */
  get isOpen(): boolean {
    return this.#engine !== undefined;
  }

  /** Whether the engine needs an `apply` although no rule has changed. */
  get isDue(): boolean {
    return this.#engine?.isDue === true;
  }

  /** The reason why the last `apply` has failed, if it has. */
  get failure(): string | undefined {
    return this.#failure;
  }

  get process(): ProxyProcess | undefined {
    return this.#engine?.process;
  }

  /** The processes that have to run. */
  get processes(): ProxyProcess[] {
    return [this.#engine?.process, this.#engine?.helper].flatMap((each) => each ?? []);
  }

  /** The failure of the last `apply`, or else what the engine reports, such as a recent restart. */
  get problem(): string | undefined {
    return this.#failure ?? this.#engine?.problem;
  }

  /**
   * Returns the number of the listener for a slot's new connections. That is the slot's number, unless the slot uses a
   * second listener that terminates TLS.
   */
  listenerOf(slot: number): number {
    return this.#engine?.listenerOf?.(slot) ?? slot;
  }

  /**
   * Loads the slots, and starts the proxy if necessary. Resolves to whether it has the rules; if not, `failure` says
   * why.
   */
  async apply(namespace: string, slots: readonly Slot[]): Promise<boolean> {
    try {
      await this.#killIfStopping();
      await (this.#engine ??= this.#openEngine(namespace)).apply(slots);
      this.#failure = undefined;
    } catch (error) {
      this.#failure = describeError(error);
    }
    return this.#failure === undefined;
  }

  async catchUp(signal: AbortSignal): Promise<void> {
    await this.#engine?.catchUp(signal);
  }

  /** Lets the proxy finish its requests and end, without waiting for that. */
  stop(onFailure: (error: unknown) => void): void {
    const engine = this.#engine;
    this.#engine = this.#failure = undefined;
    this.#stopping ??= (engine?.stop() ?? stopProxyProcess(this.folder))
      .catch(onFailure)
      .finally(() => (this.#stopping = undefined));
  }

  /** Closes the engine. A proxy that serves keeps running, and one that is stopping is killed. */
  async close(): Promise<void> {
    await this.#killIfStopping();
    await this.#engine?.close();
  }

  /** Kills a proxy that is still finishing its requests, and waits until it has ended. */
  async #killIfStopping(): Promise<void> {
    if (this.#stopping === undefined) return;
    await stopProxyProcess(this.folder);
    await this.#stopping;
  }
}
