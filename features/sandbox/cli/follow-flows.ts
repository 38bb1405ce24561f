/** Follows the flows that containers of this host send, also across restarts of the agent. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

const RETRY_MS = 500;
const CATCH_UP_MS = 5_000;
const CHECK_MS = 5;
/** The stream has passed a denial that is so much older than its newest flow. */
const PASSED_MS = 1_000;
/** The stream can be ahead of the flow that `catchUp` waits for. */
const MAX_RECENT = 1_000;

export interface FlowListener {
  onFlow(flow: api.Flow): void;
  /** Called when flows may be missing. */
  onGap(reason: string): void;
}

function flowKey({ time, type, source }: api.Flow): string {
  return `${time} ${type} ${source.port}`;
}

function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export class FlowFollower {
  readonly #client: Client;
  readonly #name: string | undefined;
  readonly #listener: FlowListener;
  readonly #stopped = new AbortController();
  readonly #recent = new Set<string>();
  #since = new Date().toISOString();
  /** Just after the newest flow so far. The next agent continues there. */
  #lastAt = 0;

  /** Starts at once, and misses nothing from this moment on. Without a name, it follows all containers. */
  constructor(client: Client, name: string | undefined, listener: FlowListener) {
    [this.#client, this.#name, this.#listener] = [client, name, listener];
    void this.#follow();
  }

  /** Resolves when the listener has all flows that the agent has now, or a gap. */
  async catchUp(): Promise<void> {
    const signal = AbortSignal.timeout(CATCH_UP_MS);
    try {
      const newest = await this.#newest(signal);
      if (newest === undefined) return;
      while (!this.#recent.has(flowKey(newest)) && !signal.aborted) await sleep(CHECK_MS);
    } catch (error) {
      if (!signal.aborted) this.#listener.onGap(errorMessage(error));
    }
    if (signal.aborted) this.#listener.onGap('the agent did not deliver the last flows in time');
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #newest(signal: AbortSignal): Promise<api.Flow | undefined> {
    let newest: api.Flow | undefined;
    for await (const flow of this.#read({ last: 1 }, signal)) newest = flow;
    // If the agent's log has no flow of the container any more, this is an old denial from the history.
    const isDenial = newest?.verdict === 'dropped' || newest?.verdict === 'denied';
    return isDenial && Date.parse(newest!.time) < this.#lastAt - PASSED_MS ? undefined : newest;
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      try {
        for await (const flow of this.#read({ follow: true }, signal)) this.#accept(flow);
        if (!signal.aborted) this.#listener.onGap('weir agent has stopped');
      } catch (error) {
        if (!signal.aborted) this.#listener.onGap(errorMessage(error));
      }
      if (this.#recent.size > 0) this.#since = new Date(this.#lastAt).toISOString();
      await sleep(RETRY_MS, undefined, { signal }).catch(() => {});
    }
  }

  #accept(flow: api.Flow): void {
    this.#lastAt = Math.max(this.#lastAt, Date.parse(flow.time) + 1);
    if (this.#recent.add(flowKey(flow)).size > MAX_RECENT)
      this.#recent.delete(this.#recent.values().next().value!);
    // the filter also matches longer names
    const { containerName, endpointId } = flow.source;
    if (this.#name === undefined ? endpointId !== undefined : containerName === this.#name)
      this.#listener.onFlow(flow);
  }

  async *#read(options: api.FlowQuery, signal: AbortSignal): AsyncGenerator<api.Flow> {
    const allow = [{ sourcePod: [`/${this.#name ?? ''}`] }];
    const body: api.FlowQuery = { ...options, allow, since: this.#since, scope: 'local' };
    const batches = this.#client.batches('flows', { body }, signal);
    for await (const records of batches) {
      for (const record of records) {
        if (record.type === 'lost') this.#listener.onGap('the host had more flows than weir could record');
        else if (record.type === 'host') this.#listener.onGap(record.reason ?? 'flows were not available');
        else yield record;
      }
    }
  }
}
