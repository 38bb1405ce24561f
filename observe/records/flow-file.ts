/**
 * Implements the setting `flow-file`: writes flows as JSON lines to a file, which is rotated. The agent must never wait
 * for the disk, so if that is slow or full, flows are skipped. The next write then begins with a record of the type
 * `lost` that has their number.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type api, describeError, LineFile, type Log } from '../../base/core/index.ts';
import { toHubbleFlow } from '../hubble/flow.ts';

const FLUSH_MS = 100;
const RETRY_MS = 1_000;
/** Time limit for the last write. */
const CLOSE_MS = 2_000;
/** The status is a warning for this time after a flow was skipped. */
const WARN_MS = 60_000;
const MAX_WAITING = 16_384;
/** The number of characters after which a batch ends. */
const MAX_BATCH = 1 << 20;

export interface FlowFileOptions {
  path: string;
  /** The size limit of all files together. */
  limitBytes: number;
  /** Returns the number of events so far that were lost before they became flows. */
  lostBefore: () => number;
  log: Log;
}

/** Formats a flow as a line with weir's fields, plus the two fields that `hubble observe --input-file` reads. */
function formatLine(flow: api.Flow): string {
  return `${JSON.stringify({ ...flow, flow: toHubbleFlow(flow), node_name: flow.node })}\n`;
}

export class FlowFile {
  readonly #options: FlowFileOptions;
  readonly #file: LineFile;
  readonly #waiting: api.Flow[] = [];
  #written = 0;
  #skipped = 0;
  #skippedAt = -Infinity;
  /** The sum of the counts in the `lost` records written so far. */
  #reportedLost = 0;
  #problem: string | undefined;
  #writing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: FlowFileOptions) {
    this.#options = options;
    this.#file = new LineFile(options.path, options.limitBytes);
  }

  /** Queues a flow, or skips it if the queue is full. It never waits and never throws. */
  add(flow: api.Flow): void {
    if (this.#waiting.length < MAX_WAITING) this.#waiting.push(flow);
    else this.#skip(1);
    this.#flushIn(FLUSH_MS);
  }

  /** Writes the waiting flows. It creates the file even if there are none, and never rejects. */
  flush(): Promise<void> {
    this.#writing ??= this.#writeWaiting().finally(() => {
      this.#writing = undefined;
      if (this.#problem !== undefined) this.#flushIn(RETRY_MS);
      else if (this.#waiting.length > 0) this.#flushIn(FLUSH_MS);
    });
    return this.#writing;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    await Promise.race([this.flush().then(() => this.flush()), sleep(CLOSE_MS, undefined, { ref: false })]);
  }

  status(): api.Component {
    const { path } = this.#file;
    const details = { flowsWritten: this.#written, flowsSkipped: this.#skipped };
    const skipped = `${this.#skipped} skipped`;
    if (this.#problem !== undefined)
      return {
        state: 'warning',
        message: `cannot write flows to ${path}, ${skipped}: ${this.#problem}`,
        details,
      };
    const state = performance.now() - this.#skippedAt < WARN_MS ? 'warning' : 'ok';
    const reason = this.#skipped === 0 ? '' : `, ${skipped} while the disk was slow or not writable`;
    return { state, message: `${this.#written} flows written to ${path}${reason}`, details };
  }

  #flushIn(delayMs: number): void {
    if (this.#timer !== undefined || this.#writing !== undefined || this.#isClosed) return;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      void this.flush();
    }, delayMs).unref();
  }

  async #writeWaiting(): Promise<void> {
    try {
      // flows that arrive meanwhile wait for the next flush, so that batches stay large
      let remaining = this.#waiting.length;
      do remaining -= await this.#writeBatch();
      while (remaining > 0);
      this.#problem = undefined;
    } catch (error) {
      const reason = describeError(error);
      if (this.#problem === undefined) this.#options.log.warn('cannot write flows', { reason });
      this.#problem = reason;
      this.#skip(this.#waiting.splice(0).length);
    }
  }

  /** Writes one batch, and returns the number of flows in it. */
  async #writeBatch(): Promise<number> {
    const limit = Math.min(MAX_BATCH, this.#file.fileBytes / 8);
    const lost = this.#skipped + this.#options.lostBefore() - this.#reportedLost;
    let text = lost > 0 ? `${JSON.stringify({ type: 'lost', count: lost } satisfies api.Lost)}\n` : '';
    let count = 0;
    while (count < this.#waiting.length && text.length < limit) text += formatLine(this.#waiting[count++]!);
    await this.#file.append(Buffer.from(text));
    this.#waiting.splice(0, count);
    this.#written += count;
    this.#reportedLost += lost;
    return count;
  }

  #skip(count: number): void {
    this.#skipped += count;
    if (count > 0) this.#skippedAt = performance.now();
  }
}
