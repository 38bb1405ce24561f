/**
 * An HTTP client for Kubernetes' API server. It sends single requests, and opens watches: long responses in which the
 * server sends one line of JSON for each change. The agent uses it to keep its cache of Kubernetes' objects current
 * (follower.ts), and `weir kubernetes install` to check credentials.
 */
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { describeError } from '../../../base/core/index.ts';
import type { Credentials } from './kubeconfig.ts';

const REQUEST_MS = 30_000;
/** Time for which credentials are used before their files are read again. */
const CREDENTIALS_MS = 5_000;
const MAX_RETRY_AFTER_MS = 300_000;

/** The server has answered with an error. */
export class ApiError extends Error {
  readonly status: number;
  /** The delay that the server requests before a retry; 0 if none. */
  readonly retryAfterMs: number;

  /** `retryAfter` is in seconds, or a date of HTTP. */
  constructor(status: number, message: string, retryAfter: string | number = 0) {
    super(message);
    this.status = status;
    const ms = /^\d+$/.test(`${retryAfter}`)
      ? 1000 * Number(retryAfter)
      : Date.parse(`${retryAfter}`) - Date.now();
    this.retryAfterMs = ms > 0 ? Math.min(ms, MAX_RETRY_AFTER_MS) : 0;
  }
}

/** Returns the delay before the next attempt: `usualMs`, unless the server has requested a longer one. */
export function retryDelay(error: unknown, usualMs: number): number {
  return Math.max(usualMs, error instanceof ApiError ? error.retryAfterMs : 0);
}

export function hasStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof ApiError && statuses.includes(error.status);
}

/**
 * Sends requests with the credentials that its function returns. Its methods reject with ApiError, or with the error of
 * the connection.
 */
export class ApiClient {
  readonly #read: () => Credentials;
  readonly #agent = new Agent({ keepAlive: true, maxFreeSockets: 2 });
  #known: { credentials: Credentials; at: number } | undefined;

  constructor(credentials: () => Credentials) {
    this.#read = credentials;
  }

  /** The URL of the API server; undefined if the credentials were never readable. Requests report the reason. */
  get server(): URL | undefined {
    try {
      return this.#credentials().server;
    } catch {
      return this.#known?.credentials.server;
    }
  }

  /** Returns the JSON of the answer. PATCH sends a merge patch. */
  async request(method: string, path: string, body?: object, signal?: AbortSignal): Promise<unknown> {
    const deadline = new Deadline(REQUEST_MS, signal);
    try {
      return JSON.parse(await text(await this.#send(method, path, body, deadline.signal)));
    } catch (error) {
      throw deadline.reasonFor(error);
    } finally {
      deadline.clear();
    }
  }

  /**
   * Yields an empty list when the server has accepted a watch, and then the events that arrive together. Rejects if the
   * server has not ended the watch soon after `seconds`: a proxy may have lost the watch and kept the connection.
   */
  async *watch(path: string, seconds: number, signal: AbortSignal): AsyncGenerator<unknown[]> {
    const deadline = new Deadline(REQUEST_MS, signal);
    try {
      const response = await this.#send(
        'GET',
        `${path}&timeoutSeconds=${seconds}`,
        undefined,
        deadline.signal,
      );
      deadline.set(1000 * seconds + REQUEST_MS);
      yield [];
      let rest = '';
      for await (const chunk of response.setEncoding('utf8')) {
        const lines = `${rest}${chunk}`.split('\n');
        rest = lines.pop() ?? '';
        yield lines.filter((line) => line !== '').map((line): unknown => JSON.parse(line));
      }
    } catch (error) {
      throw deadline.reasonFor(error);
    } finally {
      deadline.clear();
    }
  }

  /** Ends all connections. Later requests open new ones. */
  disconnect(): void {
    this.#agent.destroy();
  }

  async #send(
    method: string,
    path: string,
    body: object | undefined,
    signal: AbortSignal,
  ): Promise<IncomingMessage> {
    const { server, tls, token } = this.#credentials();
    const headers = {
      accept: 'application/json',
      'user-agent': 'weir',
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
      ...(body && {
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      }),
    };
    const url = server.href.replace(/\/$/, '') + path;
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, { ...tls, method, headers, signal, agent: this.#agent }, resolve)
        .on('error', reject)
        .end(body && JSON.stringify(body));
    });
    const { statusCode = 0 } = response;
    if (statusCode < 300) return response;
    throw new ApiError(
      statusCode,
      messageIn(await text(response).catch(describeError)) || `status ${statusCode}`,
      response.headers['retry-after'],
    );
  }

  #credentials(): Credentials {
    const at = performance.now();
    if (this.#known === undefined || at - this.#known.at > CREDENTIALS_MS)
      this.#known = { credentials: this.#read(), at };
    return this.#known.credentials;
  }
}

/** A signal that aborts after some time, or together with another one. */
export class Deadline {
  readonly #stop = new AbortController();
  readonly #outer: AbortSignal | undefined;
  readonly #abort = (): void => this.#stop.abort(this.#outer?.reason);
  #timer: NodeJS.Timeout | undefined;

  constructor(ms: number, outer: AbortSignal | undefined) {
    this.#outer = outer;
    this.set(ms);
    if (outer?.aborted === true) this.#abort();
    else outer?.addEventListener('abort', this.#abort);
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Restarts the timer with a new duration. */
  set(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#stop.abort(new Error('it does not answer')), ms);
  }

  /** Returns the abort reason if the signal has aborted, and otherwise `error`. */
  reasonFor(error: unknown): unknown {
    return this.signal.aborted ? this.signal.reason : error;
  }

  clear(): void {
    clearTimeout(this.#timer);
    this.#outer?.removeEventListener('abort', this.#abort);
  }
}

/** Returns the message of an error response. The body is a Status object, unless a proxy has answered. */
function messageIn(body: string): string {
  try {
    return String((JSON.parse(body) as { message?: unknown }).message ?? '');
  } catch {
    return body.trim().slice(0, 200);
  }
}
