/**
 * Sends a record of each request that weir's Kafka proxy has allowed or denied to the agent, in batches, for `weir
 * observe`. Kafka traffic must not wait for the agent. So if no agent is connected, or it reads too slowly, the records
 * are dropped, and a later batch says how many were lost.
 */
import type { Socket } from 'node:net';
import type { RequestRecord } from '../engine.ts';
import type { FromProxy } from './control.ts';

const DELAY_MS = 20;
const MAX_BATCH = 128;
const MAX_UNSENT_BYTES = 2 << 20;

export class Reporter {
  #agent: Socket | undefined;
  #records: RequestRecord[] = [];
  #lost = 0;
  #timer: NodeJS.Timeout | undefined;

  /** Sends to this agent from now on. */
  attach(agent: Socket): void {
    this.#agent = agent.on('drain', () => this.flush());
    this.flush();
  }

  add(record: RequestRecord): void {
    if (this.#records.push(record) >= MAX_BATCH) this.flush();
    else this.#timer ??= setTimeout(() => this.flush(), DELAY_MS);
  }

  flush(): void {
    const batch: FromProxy = { records: this.#records, lost: this.#lost };
    clearTimeout(this.#timer);
    [this.#timer, this.#records, this.#lost] = [undefined, [], 0];
    const count = batch.records.length + batch.lost;
    if (!this.#agent?.writable || this.#agent.writableLength > MAX_UNSENT_BYTES) this.#lost = count;
    else if (count > 0) this.#agent.write(`${JSON.stringify(batch)}\n`);
  }
}
