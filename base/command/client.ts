/**
 * The client with which the commands of `weir` call the agent's API, which is HTTP over a Unix socket. A command names
 * an operation of agent/openapi.yaml, and gets its typed result or a stream of records. Failures become a CommandError
 * that tells the user what to do, such as to start the agent.
 */
import { accessSync, constants, readFileSync } from 'node:fs';
import type { IncomingMessage, RequestOptions } from 'node:http';
import { basename, dirname, join } from 'node:path';
import type { api, OperationId } from '../core/index.ts';
import { STORE_REFUSAL_FILE } from '../core/store-refusal.ts';
import { OPERATIONS } from '../core/operations.gen.ts';
import { CommandError, usage } from './command-error.ts';
import { printable } from './io.ts';

// past the index: it would load the log

export const DEFAULT_HOST = 'unix:///run/weir/weir.sock';
const RESPONSE_TIMEOUT_MS = 60_000;

type Operation<Id extends OperationId> = api.Operations[Id];
/** Lets a command pass an option that was not given. */
type Loose<T> = { [Key in keyof T]: T[Key] | (undefined extends T[Key] ? undefined : never) };
export type Result<Id extends OperationId> = Operation<Id>['result'];
type StreamId = { [Id in OperationId]: Operation<Id> extends { record: unknown } ? Id : never }[OperationId];

export interface ApiRequest<Id extends OperationId = OperationId> {
  /** The variable part of the path. */
  id?: string;
  /** Parameters that are undefined or false are omitted; an array becomes a repeated parameter. */
  query?: Loose<Partial<Operation<Id>['query']>>;
  /** A Buffer is sent as it is, anything else as JSON. */
  body?: Loose<Operation<Id>['body']>;
  /** The longest time to wait for data. 0 disables the limit, as a stream needs. */
  timeoutMs?: number;
  /** For a request that changes state: a hint on how to check whether it took effect, shown if no response arrives. */
  outcomeHint?: string;
  /** Aborts the request, which then fails. */
  signal?: AbortSignal;
}

/** Returns the socket path of an address: unix:///path or /path. */
export function chooseSocket(host: string): string {
  const path = host.startsWith('unix://') ? host.slice('unix://'.length) : host;
  if (path.startsWith('/')) return path;
  throw usage(`"${host}" is not a socket address`, `write ${DEFAULT_HOST}`);
}

/**
 * Returns the socket to use. If this user cannot open `weir.sock`, it returns `user.sock` in the same folder, on which
 * the agent serves a part of the API to the users of Docker.
 */
function accessibleSocket(socket: string): string {
  const userSocket = join(dirname(socket), 'user.sock');
  return basename(socket) === 'weir.sock' && !canOpen(socket) && canOpen(userSocket) ? userSocket : socket;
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
function pathWithQuery(path: string, query: object = {}): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    for (const item of Array.isArray(value) ? (value as string[]) : [value]) {
      if (item !== undefined && item !== false) parameters.append(name, String(item));
    }
  }
  return parameters.size === 0 ? path : `${path}?${parameters.toString()}`;
}

export class Client {
  readonly #socketPath: string;
  readonly #headers: Record<string, string>;

  /** `headers` are sent with each request. */
  constructor(host: string, headers: Record<string, string> = {}) {
    this.#headers = headers;
    this.#socketPath = accessibleSocket(chooseSocket(host));
  }

  /** Sends a request and returns the parsed response. Throws CommandError with the agent's message if it fails. */
  async call<Id extends OperationId>(operation: Id, call: ApiRequest<Id> = {}): Promise<Result<Id>> {
    const response = await this.#open(operation, call, call.signal);
    const text = await readText(response);
    if (response.statusCode !== 200) throw this.#readError(response, text);
    return this.#parse(text) as Result<Id>;
  }

  /** Yields the records of an endless stream until `signal` is aborted. Throws CommandError if the agent ends the stream. */
  async *lines<Id extends StreamId>(
    operation: Id,
    call: ApiRequest<Id>,
    signal: AbortSignal,
  ): AsyncGenerator<Operation<Id>['record']> {
    for await (const records of this.batches(operation, call, signal)) yield* records;
    if (!signal.aborted) throw this.#stopped();
  }

  /** Yields the records of a stream as they arrive, until its end or `signal`. Throws CommandError if it breaks off. */
  async *batches<Id extends StreamId>(
    operation: Id,
    call: ApiRequest<Id>,
    signal: AbortSignal,
  ): AsyncGenerator<Operation<Id>['record'][]> {
    const response = await this.#open(operation, { ...call, timeoutMs: 0 }, signal);
    if (response.statusCode !== 200) throw this.#readError(response, await readText(response));
    let rest = '';
    try {
      for await (const chunk of response.setEncoding('utf8')) {
        const lines = (rest + String(chunk)).split('\n');
        rest = lines.pop() ?? '';
        yield lines.map((line) => this.#parse(line) as Operation<Id>['record']);
      }
    } catch (error) {
      if (signal.aborted) return;
      throw (error as NodeJS.ErrnoException).code === 'ECONNRESET' ? this.#stopped() : error;
    }
  }

  #stopped(): CommandError {
    return new CommandError(`weir agent at ${this.#socketPath} has stopped`);
  }

  async #open<Id extends OperationId>(
    operation: Id,
    call: ApiRequest<Id>,
    signal?: AbortSignal,
  ): Promise<IncomingMessage> {
    const { request } = process.getBuiltinModule('node:http'); // see base/core/listen.ts
    const [method, path] = OPERATIONS[operation];
    const { id = '', query, body, timeoutMs = RESPONSE_TIMEOUT_MS, outcomeHint: hint } = call;
    const options: RequestOptions = {
      socketPath: this.#socketPath,
      agent: false,
      headers: this.#headers,
      method: method.toUpperCase(),
      path: pathWithQuery(
        path.replace('{id}', () => encodeURIComponent(id)),
        query,
      ),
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

  #readError(response: IncomingMessage, text: string): CommandError {
    const { code, message, hint } = this.#parse(text) as api.Error;
    if (typeof message !== 'string')
      return new CommandError(`weir agent responded with status ${response.statusCode}`);
    return new CommandError(printable(message), {
      code,
      hint: hint === undefined ? undefined : printable(hint),
    });
  }

  /** Converts an error of the connection to a message for the user, with what to do. */
  #unreachable(error: Error, outcomeHint: string | undefined): Error {
    if (error instanceof CommandError) return error;
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ECONNREFUSED') {
      const refusal = storeRefusal(this.#socketPath);
      if (refusal !== undefined)
        return new NotRunning(`weir agent is not running at ${this.#socketPath}: ${refusal}`);
      const hint = 'start it with "sudo weir agent" or "sudo systemctl start weir"';
      return new NotRunning(`weir agent is not running at ${this.#socketPath}`, { hint });
    }
    if (code === 'EACCES')
      return new CommandError(`no permission to open ${this.#socketPath}`, {
        code: 'ROOT_ONLY',
        hint: 'run it as root',
      });
    if (code === 'ECONNRESET' && outcomeHint !== undefined)
      return new CommandError(`weir agent at ${this.#socketPath} has stopped before it responded`, {
        hint: outcomeHint,
      });
    return new CommandError(`cannot connect to weir agent at ${this.#socketPath}: ${error.message}`);
  }
}

/** No agent listens on the socket. */
export class NotRunning extends CommandError {}

/** Returns why the agent has not started with its store, if that has ended its last start. */
function storeRefusal(socketPath: string): string | undefined {
  try {
    return printable(readFileSync(join(dirname(socketPath), STORE_REFUSAL_FILE), 'utf8'));
  } catch {
    return undefined;
  }
}

async function readText(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) text += String(chunk);
  return text;
}
