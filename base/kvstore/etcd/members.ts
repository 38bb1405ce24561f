/**
 * Selects the member of etcd for each request. A member that fails gets no requests for some time, unless all have
 * failed. This replaces the client's own circuit breaker, which uses wall time and stays open if the clock is set back.
 */
import { BrokenCircuitError, noop } from 'cockatiel';
import type { IDefaultPolicyContext, IPolicy } from 'cockatiel';
import { isRecoverableError } from 'etcd3';
import { monotonicClock } from '../../core/index.ts';

const MIN_PAUSE_MS = 500;
const MAX_PAUSE_MS = 30_000;
/** Time that a connection has to open. TCP would repeat its SYN at longer and longer intervals. */
const CONNECT_MS = 2_000;

interface Pause {
  until: number;
  ms: number;
}

export class Members {
  /** Changes while requests fail, so that they use a new connection. */
  connection = 0;
  readonly #pauses: Map<string, Pause>;
  readonly #nearest: string | undefined;

  /** `nearest` gets all requests as long as it answers. */
  constructor(urls: readonly string[], nearest?: string) {
    this.#nearest = nearest;
    this.#pauses = new Map(urls.map((url) => [url, { until: 0, ms: 0 }]));
  }

  /** Returns the policy for requests to one member. */
  policyOf(url: string): IPolicy {
    const { onSuccess, onFailure } = noop;
    return {
      _altReturn: undefined as never,
      onSuccess,
      onFailure,
      execute: (task) => this.#execute(url, task),
    };
  }

  async #execute<T>(url: string, task: (context: IDefaultPolicyContext) => PromiseLike<T> | T): Promise<T> {
    const pause = this.#pauses.get(url)!;
    const now = monotonicClock.now();
    const hasOther = [...this.#pauses.values()].some(({ until }) => until <= now);
    if (pause.until > now && hasOther) throw new BrokenCircuitError(`${url} has failed before`);
    const nearest = this.#nearest === undefined ? undefined : this.#pauses.get(this.#nearest);
    if (nearest !== undefined && nearest !== pause && nearest.until <= now)
      throw new BrokenCircuitError(`${this.#nearest} is nearer than ${url}`);
    try {
      const result = await task({ signal: new AbortController().signal });
      pause.ms = pause.until = 0;
      return result;
    } catch (error) {
      if (isRecoverableError(error as Error)) {
        if (monotonicClock.now() - this.connection >= CONNECT_MS) this.connection = monotonicClock.now();
        const longest = url === this.#nearest ? MIN_PAUSE_MS : MAX_PAUSE_MS;
        pause.ms = Math.min(Math.max(2 * pause.ms, MIN_PAUSE_MS), longest);
        pause.until = monotonicClock.now() + pause.ms;
      }
      throw error;
    }
  }
}
