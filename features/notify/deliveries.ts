/**
 * Sends the queue's notifications to the webhooks. Each webhook has its own pace, so one that is down or slow delays no
 * other. The file of webhooks is read whenever it is needed, so a change takes no restart.
 */
import { backoffMs, type api, type Clock, type Log } from '../../base/core/index.ts';
import { type Batch, formatMessage, type Notification } from './message.ts';
import { type Failure, post } from './post.ts';
import type { Queue } from './queue.ts';
import { readWebhookFile, type Webhook } from './webhook-file.ts';

/** @limit flows | time between two messages of a host to a webhook | What happens meanwhile is sent as one digest. */
const PAUSE_MS = 30_000;
/** The longest pause after failures, and the longest that a receiver can ask for. */
const MAX_RETRY_MS = 300_000;
const MAX_WAIT_MS = 3_600_000;

interface Options {
  file: string;
  host: string;
  /** The URL of the web page, to which the messages link. */
  pageUrl?: string | undefined;
  queue: Queue;
  clock: Clock;
  log: Log;
  /** Is called when the queue has to be saved. */
  onChange: () => void;
}

/** The outcome of the last message to a webhook. */
interface Attempt {
  nextAt: number;
  failures: number;
  reason?: string;
}

export class Deliveries {
  readonly #options: Options;
  readonly #attempts = new Map<string, Attempt>();
  readonly #running = new Map<string, Promise<void>>();
  readonly #closing = new AbortController();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Starts the messages that are due, and does not wait for them. */
  startDue(): void {
    const { file, queue, clock, onChange } = this.#options;
    if (queue.isEmpty) return;
    const { webhooks, isComplete } = readWebhookFile(file);
    if (isComplete && queue.trim(webhooks.map(({ key }) => key))) onChange();
    for (const webhook of webhooks) {
      const { key } = webhook;
      const isPaused = clock.now() < (this.#attempts.get(key)?.nextAt ?? 0);
      if (isPaused || this.#running.has(key) || queue.countFor(key) === 0) continue;
      this.#running.set(
        key,
        this.#deliver(webhook).finally(() => this.#running.delete(key)),
      );
    }
  }

  /** Resolves when the started messages have been accepted or have failed. */
  async settled(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  /** Sends a test to each webhook at once. One that accepts it gets its waiting notifications without further pause. */
  async test(): Promise<api.NotifyTest> {
    const { webhooks, problems } = readWebhookFile(this.#options.file);
    const test: Notification = {
      kind: 'test',
      id: 'test',
      text: 'this webhook works',
      time: new Date().toISOString(),
    };
    const results = webhooks.map(async (webhook) => {
      const failure = await this.#post(webhook, { notifications: [test], omitted: 0 });
      if (failure === undefined) this.#attempts.delete(webhook.key);
      return { name: webhook.name, ...(failure && { error: failure.reason }) };
    });
    return { node: this.#options.host, webhooks: await Promise.all(results), problems };
  }

  status(): api.Component {
    const { file, queue } = this.#options;
    const { webhooks, problems } = readWebhookFile(file);
    for (const { key, name } of webhooks) {
      const reason = this.#attempts.get(key)?.reason;
      const count = queue.countFor(key);
      if (reason !== undefined && count > 0)
        problems.push(`cannot notify ${name}, ${count} waiting: ${reason}`);
    }
    if (problems.length > 0) return { state: 'warning', message: problems.join('; ') };
    return { state: 'ok', message: `sends to ${webhooks.map(({ name }) => name).join(', ')}` };
  }

  /** Aborts the started messages. Their notifications stay in the queue. */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.settled();
  }

  #post({ url, format }: Webhook, batch: Batch): Promise<Failure | undefined> {
    const { host, pageUrl } = this.#options;
    return post(url, formatMessage(format, host, batch, pageUrl), this.#closing.signal);
  }

  async #deliver(webhook: Webhook): Promise<void> {
    const { queue, clock, log, onChange } = this.#options;
    const { key, name } = webhook;
    const position = queue.last;
    const failure = await this.#post(webhook, queue.batchFor(key));
    if (failure === undefined) {
      this.#attempts.set(key, { nextAt: clock.now() + PAUSE_MS, failures: 0 });
      queue.advance(key, position);
      return onChange();
    }
    if (this.#closing.signal.aborted) return;
    const { reason, waitMs } = failure;
    const failures = this.#attempts.get(key)?.failures ?? 0;
    const pauseMs = Math.max(backoffMs(failures + 1, PAUSE_MS, MAX_RETRY_MS), Math.min(waitMs, MAX_WAIT_MS));
    this.#attempts.set(key, { nextAt: clock.now() + pauseMs, failures: failures + 1, reason });
    if (failures === 0) log.warn(`cannot notify ${name}, trying again`, { reason });
  }
}
