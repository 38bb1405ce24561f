/** Requests to the API server. */
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { describeError } from '../../../base/core/index.ts';
import type { Credentials } from './kubeconfig.ts';

const REQUEST_MS = 30_000;
/** Time for which credentials are used before their files are read again. */
const CREDENTIALS_MS = 5_000;

/** The server has answered with an error. */
export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export function hasStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof ApiError && statuses.includes(error.status);
}

/** Its methods reject with ApiError, or with the error of the connection. */
export class ApiClient {
  readonly #read: () => Credentials;
  readonly #agent = new Agent({ keepAlive: true, maxFreeSockets: 2 });
  #known: { credentials: Credentials; at: number } | undefined;

  constructor(credentials: () => Credentials) {
    this.#read = credentials;
  }

  /** Undefined if the credentials were never readable. Requests report why. */
  get server(): URL | undefined {
    try {
      return this.#credentials().server;
    } catch {
      return this.#known?.credentials.server;
    }
  }

  /** Returns the JSON of the answer. PATCH sends a merge patch. */
  async request(method: string, path: string, body?: object, signal?: AbortSignal): Promise<unknown> {
    const stop = new AbortController();
    const abort = (): void => stop.abort(signal?.reason);
    const timer = setTimeout(() => stop.abort(new Error('it does not answer')), REQUEST_MS);
    signal?.addEventListener('abort', abort);
    try {
      signal?.throwIfAborted();
      return JSON.parse(await text(await this.#send(method, path, body, stop.signal)));
    } catch (error) {
      throw stop.signal.aborted ? stop.signal.reason : error;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', abort);
    }
  }

  /** Yields an empty list when the server has accepted a watch, and then the events that arrive together. */
  async *watch(path: string, signal: AbortSignal): AsyncGenerator<unknown[]> {
    const response = await this.#send('GET', path, undefined, signal);
    yield [];
    let rest = '';
    for await (const chunk of response.setEncoding('utf8')) {
      const lines = `${rest}${chunk}`.split('\n');
      rest = lines.pop() ?? '';
      yield lines.filter((line) => line !== '').map((line): unknown => JSON.parse(line));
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
    );
  }

  #credentials(): Credentials {
    const at = performance.now();
    if (this.#known === undefined || at - this.#known.at > CREDENTIALS_MS)
      this.#known = { credentials: this.#read(), at };
    return this.#known.credentials;
  }
}

/** An error is a Status object, unless a proxy has answered. */
function messageIn(body: string): string {
  try {
    return String((JSON.parse(body) as { message?: unknown }).message ?? '');
  } catch {
    return body.trim().slice(0, 200);
  }
}
