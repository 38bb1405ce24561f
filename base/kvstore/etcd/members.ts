/** Chooses the etcd member for each request, and measures how far away the members are. */
import { BrokenCircuitError, type IDefaultPolicyContext, type IPolicy, noop } from 'cockatiel';
import { isRecoverableError } from 'etcd3';
import { backoffMs, distantTimeout, monotonicClock } from '../../core/index.ts';
import { connectMsOf, isFromLearner } from './failure.ts';

/** The shortest and the longest time for which a member that has failed gets no requests. */
const MIN_PAUSE_MS = 500;
const MAX_PAUSE_MS = 30_000;
/** The time that a connection has to open before it is replaced. TCP itself would repeat its SYN at growing intervals. */
const CONNECT_MS = 2_000;
/** A member's round trip is the shortest of this many requests, because the others may have been large or have waited. */
const SAMPLES = 5;
/** A connection opens in three round trips: one each for TCP, TLS and HTTP/2. */
const CONNECT_ROUND_TRIPS = 3;

/** The time until which a member gets no requests, and its failures in a row, each of which doubles the pause. */
interface Pause {
  until: number;
  failures: number;
}

/**
 * Selects the member of etcd for each request. A member that fails gets no requests for some time, unless all have
 * failed. This replaces the client's own circuit breaker, which uses wall time and stays open if the clock is set back.
 */
export class Members {
  /** A number that changes while requests fail, so that they use a new connection. */
  connection = 0;
  readonly #urls: readonly string[];
  readonly #pauses = new Map<string, Pause>();
  /** The durations of the last answered requests, by member. */
  readonly #durations = new Map<string, number[]>();
  readonly #nearest: string | undefined;

  /** Takes the URLs of all members, which may change in place. The member at `nearest` gets all requests as long as it answers. */
  constructor(urls: readonly string[], nearest?: string) {
    this.#nearest = nearest;
    this.#urls = urls;
  }

  /** The round trip to the slowest member that may get the next request. It is 0 until one has been reached. */
  get roundTripMs(): number {
    const usesNearest = this.#pauseOf(this.#nearest)?.failures === 0;
    const used = [...this.#durations].filter(([url]) =>
      usesNearest ? url === this.#nearest : this.#urls.includes(url),
    );
    return Math.max(0, ...used.map(([, durations]) => Math.min(...durations)));
  }

  /**
   * Returns the policy (of the library cockatiel) that wraps each request to one member. When it throws BrokenCircuitError,
   * the client tries another member.
   */
  policyOf(url: string): IPolicy {
    const { onSuccess, onFailure } = noop;
    return {
      _altReturn: undefined as never,
      onSuccess,
      onFailure,
      execute: (task) => this.#execute(url, task),
    };
  }

  /**
   * Runs a request on the member at `url`, or refuses it so that the client tries another member. It refuses while this
   * member is paused and another is not, and while another member is on this host and not paused. A failure pauses the
   * member.
   */
  async #execute<T>(url: string, task: (context: IDefaultPolicyContext) => PromiseLike<T> | T): Promise<T> {
    const pause = this.#pauseOf(url);
    if (pause === undefined) throw new BrokenCircuitError(`${url} is no member any more`);
    const now = monotonicClock.now();
    const hasOther = this.#urls.some((other) => this.#pauseOf(other)!.until <= now);
    if (pause.until > now && hasOther) throw new BrokenCircuitError(`${url} has failed before`);
    const nearest = this.#pauseOf(this.#nearest);
    if (nearest !== undefined && nearest !== pause && nearest.until <= now)
      throw new BrokenCircuitError(`${this.#nearest} is nearer than ${url}`);
    try {
      const result = await task({ signal: new AbortController().signal });
      pause.failures = pause.until = 0;
      // Only an answer has a header. A task that opens a stream returns before it has sent anything.
      if (result instanceof Object && 'header' in result) this.#measure(url, monotonicClock.now() - now);
      return result;
    } catch (error) {
      if (isRecoverableError(error as Error) || isFromLearner(error)) this.#onFailure(url, pause, error);
      throw error;
    }
  }

  /** Pauses a member that has given no answer, and replaces a connection that has had its time. */
  #onFailure(url: string, pause: Pause, error: unknown): void {
    // A distant member may never answer within the timeout for a LAN, so its connection has to show the distance.
    const connectMs = this.#durations.has(url) ? undefined : connectMsOf(error);
    if (connectMs !== undefined) this.#measure(url, connectMs / CONNECT_ROUND_TRIPS);
    const now = monotonicClock.now();
    if (now - this.connection >= distantTimeout(CONNECT_MS, this.roundTripMs)) this.connection = now;
    // The nearest member always gets the shortest pause.
    pause.failures = url === this.#nearest ? 1 : pause.failures + 1;
    pause.until = now + backoffMs(pause.failures, MIN_PAUSE_MS, MAX_PAUSE_MS);
  }

  /** Returns undefined unless the URL is that of a present member. */
  #pauseOf(url = ''): Pause | undefined {
    if (!this.#urls.includes(url)) return undefined;
    if (!this.#pauses.has(url)) this.#pauses.set(url, { until: 0, failures: 0 });
    return this.#pauses.get(url);
  }

  #measure(url: string, ms: number): void {
    this.#durations.set(url, [...(this.#durations.get(url) ?? []), ms].slice(-SAMPLES));
  }
}
