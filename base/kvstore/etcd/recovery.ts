/**
 * Holds back the requests to etcd, the database that a cluster's hosts share, during an outage. After a request got no
 * answer, `Recovery` sends small probes until etcd answers again, and other requests wait for that. If they were sent
 * meanwhile, they could fail although etcd's servers are reachable again, and a write that was reported as failed could
 * still take effect later.
 */
import { backoffMs, Changes } from '../../core/index.ts';

const PROBE_MS = 250;
/**
 * The timeout of a probe. It starts short, to pass over a failed member quickly. It doubles with each failure, because
 * etcd may be further away than any answer has shown yet.
 */
const [FIRST_TIMEOUT_MS, MAX_TIMEOUT_MS] = [300, 3_000];

export class Recovery {
  readonly #probe: (timeoutMs: number) => Promise<unknown>;
  readonly #changes = new Changes();
  /** Why the last request has failed; undefined if it has not. */
  #reason: unknown;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** Takes a `probe` that sends a small request, and rejects if there is no answer in time. */
  constructor(probe: (timeoutMs: number) => Promise<unknown>) {
    this.#probe = probe;
  }

  get isWaiting(): boolean {
    return this.#reason !== undefined;
  }

  /** Resolves when etcd answers. Rejects with the reason of the last failure on timeout. */
  async wait(timeoutMs: number): Promise<void> {
    if (this.#reason === undefined) return;
    const isReached = await this.#changes.until(() => this.#reason === undefined, timeoutMs);
    if (!isReached) throw this.#reason as Error;
  }

  /** Starts probing, unless it is running already. Call it after a request got no answer. */
  start(reason: unknown): void {
    const isRunning = this.#reason !== undefined;
    this.#reason = reason;
    if (!isRunning) this.#scheduleProbe(1);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #scheduleProbe(attempt: number): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => void this.#sendProbe(attempt), PROBE_MS * (0.5 + Math.random())).unref();
  }

  async #sendProbe(attempt: number): Promise<void> {
    try {
      await this.#probe(backoffMs(attempt, FIRST_TIMEOUT_MS, MAX_TIMEOUT_MS));
      this.#reason = undefined;
      this.#changes.notify();
    } catch {
      this.#scheduleProbe(attempt + 1);
    }
  }
}
