/** The main file of the Kafka proxy's process. */
import { readFileSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { describeError } from '../../../base/core/index.ts';
import type { RequestRecord, Slot } from '../engine.ts';
import { controlSocket, type FromProxy, RULES_FILE } from './control.ts';
import { KafkaProxy } from './proxy.ts';

const DELAY_MS = 20;
const MAX_BATCH = 128;
const MAX_UNSENT_BYTES = 2 << 20;

/** Sends records to the agent in batches. It never waits: what the agent does not read is counted as lost. */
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

const reporter = new Reporter();
const proxy = new KafkaProxy((record) => reporter.add(record));
const socketPath = controlSocket(process.pid);
let isStopping = false;

function load(): void {
  if (!isStopping) proxy.apply(JSON.parse(readFileSync(RULES_FILE, 'utf8')) as Slot[]);
}

function reload(): FromProxy {
  try {
    load();
    return { reloaded: true };
  } catch (error) {
    return { reloaded: true, error: describeError(error) };
  }
}

async function stop(): Promise<void> {
  isStopping = true;
  await proxy.stop();
  reporter.flush();
  rmSync(socketPath, { force: true });
  process.exit(0);
}

process.on('SIGTERM', () => void stop());
load();
rmSync(socketPath, { force: true });
createServer((agent) => {
  reporter.attach(agent);
  createInterface({ input: agent })
    .on('line', () => agent.write(`${JSON.stringify(reload())}\n`))
    .on('error', () => agent.destroy());
  agent.on('error', () => agent.destroy());
}).listen(socketPath);
