/** A client of the agent's API: HTTP over a unix socket. */
import { accessSync, constants } from 'node:fs';
import type { IncomingMessage, RequestOptions } from 'node:http';
import { basename, dirname, join } from 'node:path';
import type { api } from '../base/core/index.ts';
import { CommandError, usage } from './command-error.ts';
import { printable } from './io.ts';

export const DEFAULT_HOST = 'unix:///run/weir/weir.sock';
const RESPONSE_TIMEOUT_MS = 60_000;

/** Query parameters. Undefined ones are omitted; an array becomes a repeated parameter. */
export type Query = Record<string, string | number | readonly string[] | undefined>;

export interface Call {
  method?: 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';
  query?: Query;
  /** A Buffer is sent as it is, anything else as JSON. */
  body?: unknown;
  /** Longest time without data; 0 for a stream. */
  timeoutMs?: number;
  /** For a change: how to learn whether it took effect if no response arrives. */
  outcomeHint?: string;
  /** Ends the request, which then fails. */
  signal?: AbortSignal;
}

/** Returns the socket path of an address: unix:///path or /path. */
export function socketOf(host: string): string {
  const path = host.startsWith('unix://') ? host.slice('unix://'.length) : host;
  if (path.startsWith('/')) return path;
  throw usage(`"${host}" is not a socket address`, `write ${DEFAULT_HOST}`);
}

/** Users of Docker who cannot open the agent's socket have one beside it, with a part of the API. */
function permitted(socket: string): string {
  const shared = join(dirname(socket), 'user.sock');
  return basename(socket) === 'weir.sock' && !canOpen(socket) && canOpen(shared) ? shared : socket;
}

function canOpen(socket: string): boolean {
  try {
    accessSync(socket, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns a path with its query string. */
export function target(path: string, query: Query = {}): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    for (const item of Array.isArray(value) ? (value as string[]) : [value]) {
      if (item !== undefined) parameters.append(name, String(item));
    }
  }
  return parameters.size === 0 ? path : `${path}?${parameters.toString()}`;
}

export class Client {
  readonly #socketPath: string;

  constructor(host: string) {
    this.#socketPath = permitted(socketOf(host));
  }

  get<T>(path: string, query?: Query): Promise<T> {
    return this.call<T>(path, query === undefined ? {} : { query });
  }

  /** Sends a request and returns the parsed response. Throws CommandError with the agent's message if it fails. */
  async call<T>(path: string, call: Call): Promise<T> {
    const response = await this.#open(path, call, call.signal);
    const text = await textOf(response);
    if (response.statusCode !== 200) throw this.#errorOf(response, text);
    return this.#parse(text) as T;
  }

  /** Yields the records of a stream until `signal` is aborted. Throws CommandError if the agent ends the stream. */
  async *lines<T>(path: string, query: Query, signal: AbortSignal): AsyncGenerator<T> {
    for await (const records of this.batches<T>(path, { query }, signal)) yield* records;
    if (!signal.aborted) throw this.#stopped();
  }

  /** Yields the records of a stream as they arrive, until its end or `signal`. Throws CommandError if it breaks off. */
  async *batches<T>(path: string, call: Call, signal: AbortSignal): AsyncGenerator<T[]> {
    const response = await this.#open(path, { ...call, timeoutMs: 0 }, signal);
    if (response.statusCode !== 200) throw this.#errorOf(response, await textOf(response));
    let rest = '';
    try {
      for await (const chunk of response.setEncoding('utf8')) {
        const lines = (rest + String(chunk)).split('\n');
        rest = lines.pop() ?? '';
        yield lines.map((line) => this.#parse(line) as T);
      }
    } catch (error) {
      if (signal.aborted) return;
      throw (error as NodeJS.ErrnoException).code === 'ECONNRESET' ? this.#stopped() : error;
    }
  }

  #stopped(): CommandError {
    return new CommandError(`weir agent at ${this.#socketPath} has stopped`);
  }

  async #open(path: string, call: Call, signal?: AbortSignal): Promise<IncomingMessage> {
    const { request } = process.getBuiltinModule('node:http'); // see base/core/http.ts
    const { method = 'GET', query, body, timeoutMs = RESPONSE_TIMEOUT_MS, outcomeHint: hint } = call;
    const options: RequestOptions = {
      socketPath: this.#socketPath,
      agent: false,
      method,
      path: target(path, query),
      timeout: timeoutMs,
    };
    return new Promise((resolve, reject) => {
      const outgoing = request(signal === undefined ? options : { ...options, signal }, resolve);
      outgoing.on('timeout', () =>
        outgoing.destroy(new CommandError(`weir agent at ${this.#socketPath} does not respond`, { hint })),
      );
      outgoing.on('error', (error) => reject(this.#unreachable(error, hint)));
      const isRaw = Buffer.isBuffer(body);
      if (body !== undefined) outgoing.setHeader('content-type', isRaw ? 'text/plain' : 'application/json');
      outgoing.end(isRaw || body === undefined ? body : JSON.stringify(body));
    });
  }

  #parse(text: string): unknown {
    try {
      return JSON.parse(text);
    } catch {
      throw new CommandError(`the response from ${this.#socketPath} is not from a weir agent`);
    }
  }

  #errorOf(response: IncomingMessage, text: string): CommandError {
    const { code, message, hint } = this.#parse(text) as api.Error;
    if (typeof message !== 'string')
      return new CommandError(`weir agent responded with status ${response.statusCode}`);
    return new CommandError(printable(message), {
      code,
      hint: hint === undefined ? undefined : printable(hint),
    });
  }

  #unreachable(error: Error, outcomeHint: string | undefined): Error {
    if (error instanceof CommandError) return error;
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ECONNREFUSED') {
      const hint = 'start it with "sudo weir agent" or "sudo systemctl start weir"';
      return new NotRunning(`weir agent is not running at ${this.#socketPath}`, { hint });
    }
    if (code === 'EACCES')
      return new CommandError(`no permission to open ${this.#socketPath}`, { hint: 'run it as root' });
    if (code === 'ECONNRESET' && outcomeHint !== undefined)
      return new CommandError(`weir agent at ${this.#socketPath} has stopped before it responded`, {
        hint: outcomeHint,
      });
    return new CommandError(`cannot connect to weir agent at ${this.#socketPath}: ${error.message}`);
  }
}

/** No agent listens on the socket. */
export class NotRunning extends CommandError {}

async function textOf(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) text += String(chunk);
  return text;
}
