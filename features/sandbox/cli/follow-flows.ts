/**
 * Streams the flows that one container of this host sends, or all containers, from the agent to `weir run` and
 * `weir allow --ask`. The stream reconnects after a restart of the agent. Whenever flows may be missing, it reports a
 * "gap", so that a report can say that it is incomplete.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

/**
 * The reason for a gap that a restart of the agent causes. The new agent process reads what the datapath and the proxy
 * have recorded in the meantime, so only the flows that the old process had read but not yet sent can be missing.
 */
export const RESTARTED = 'weir agent has restarted';

const RETRY_MS = 500;
/** The time that an agent has to come back after the end of a sandbox. */
const RESTART_MS = 30_000;
const CATCH_UP_MS = 5_000;
const CHECK_MS = 5;
/** `catchUp` does not wait for a denial that is this much older than the stream's newest flow. */
const PASSED_MS = 1_000;
/** The number of recent flows that are remembered, because the stream can be ahead of the flow that `catchUp` waits for. */
const MAX_RECENT = 1_000;

export interface FlowListener {
  onFlow(flow: api.Flow): void;
  /** Called when flows may be missing. */
  onGap(reason: string): void;
  /** If set, an end of the stream is reported as the gap `RESTARTED`, and `catchUp` waits for the next agent. */
  awaitsRestart?: boolean;
}

function flowKey({ time, type, source }: api.Flow): string {
  return `${time} ${type} ${source.port}`;
}

function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Has the agent record the requests that its proxies have logged so far. Resolves to why some may still be missing. */
export async function flushFlows(client: Client): Promise<string | undefined> {
  const { isComplete } = await client.call('flushFlows');
  return isComplete ? undefined : "the agent could not read the proxy's log in time";
}

export class FlowFollower {
  readonly #client: Client;
  readonly #name: string | undefined;
  readonly #listener: FlowListener;
  readonly #stopped = new AbortController();
  readonly #recent = new Set<string>();
  #since = new Date().toISOString();
  /** The time just after the newest flow so far. After a restart, the stream continues from there. */
  #lastAt = 0;
  /** Whether the stream has ended once, so that the agent may not be running. */
  #mayBeRestarting = false;
  /** All waits for the next agent share one timeout. */
  #restartTimeout: AbortSignal | undefined;

  /** Starts at once, and misses nothing from this moment on. Without a name, it follows all containers. */
  constructor(client: Client, name: string | undefined, listener: FlowListener) {
    [this.#client, this.#name, this.#listener] = [client, name, listener];
    void this.#follow();
  }

  /** Resolves when the listener has got all flows that the agent has now, or has been notified of a gap. */
  async catchUp(): Promise<void> {
    if (this.#mayBeRestarting) await this.#waitForAgent();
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

  /** Calls `flushFlows`, and reports a failure as a gap. If the agent restarts meanwhile, it asks the next one. */
  async flush(): Promise<void> {
    const again = (): Promise<string | undefined> =>
      this.#waitForAgent().then(() => flushFlows(this.#client));
    const gap = await flushFlows(this.#client).catch(again).catch(errorMessage);
    if (gap !== undefined) this.#listener.onGap(gap);
  }

  async #waitForAgent(): Promise<void> {
    const signal = (this.#restartTimeout ??= AbortSignal.timeout(RESTART_MS));
    while (
      !signal.aborted &&
      !(await this.#newest(signal).then(
        () => true,
        () => false,
      ))
    )
      await sleep(RETRY_MS);
  }

  stop(): void {
    this.#stopped.abort();
  }

  /** Returns the newest flow that the agent has for the followed containers; undefined if there is none to wait for. */
  async #newest(signal: AbortSignal): Promise<api.Flow | undefined> {
    let newest: api.Flow | undefined;
    for await (const flow of this.#read({ last: 1 }, signal)) newest = flow;
    // If the agent's flow log has no flow of the container any more, the agent returns an old denial from its history.
    // The stream is past that time already, so it is not waited for.
    const isDenial = newest?.verdict === 'dropped' || newest?.verdict === 'denied';
    return isDenial && Date.parse(newest!.time) < this.#lastAt - PASSED_MS ? undefined : newest;
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopped;
    while (!signal.aborted) {
      try {
        for await (const flow of this.#read({ follow: true }, signal)) this.#accept(flow);
        if (!signal.aborted) this.#reportStreamEnd('weir agent has stopped');
      } catch (error) {
        if (!signal.aborted) this.#reportStreamEnd(errorMessage(error));
      }
      if (this.#recent.size > 0) this.#since = new Date(this.#lastAt).toISOString();
      await sleep(RETRY_MS, undefined, { signal }).catch(() => {});
    }
  }

  #reportStreamEnd(reason: string): void {
    this.#mayBeRestarting = this.#listener.awaitsRestart === true;
    this.#listener.onGap(this.#mayBeRestarting ? RESTARTED : reason);
  }

  #accept(flow: api.Flow): void {
    this.#lastAt = Math.max(this.#lastAt, Date.parse(flow.time) + 1);
    if (this.#recent.add(flowKey(flow)).size > MAX_RECENT)
      this.#recent.delete(this.#recent.values().next().value!);
    // The agent's filter also matches longer names.
    const { containerName, endpointId } = flow.source;
    if (this.#name === undefined ? endpointId !== undefined : containerName === this.#name)
      this.#listener.onFlow(flow);
  }

  async *#read(options: api.FlowQuery, signal: AbortSignal): AsyncGenerator<api.Flow> {
    // The filter has Hubble's form, `PROJECT/START-OF-NAME`. An empty part matches all.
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
