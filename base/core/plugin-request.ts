/**
 * Serves Docker's plugin protocol, with which dockerd calls weir's network driver and its IPAM (address) driver. A call
 * is an HTTP POST to the method's name, such as /IpamDriver.RequestPool. Request and response are JSON objects;
 * requests have no Content-Type. Error responses have the text in both `Err` (read by the network driver client) and
 * `Error` (read by the IPAM driver client).
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { UserError, WeirError, describeError } from './errors.ts';
import type { Log } from './log.ts';
import type { UnfinishedCalls } from './unfinished-calls.ts';

export const PLUGIN_CONTENT_TYPE = 'application/vnd.docker.plugins.v1.2+json';

/** A parsed request body. Read its fields with the functions below, which check the types. */
export type PluginBody = Record<string, unknown>;

/** Handles one method of the protocol. Docker shows the message of a thrown error to the user. */
export interface PluginMethod {
  /** Full name, such as "IpamDriver.RequestPool". */
  name: string;
  /** Whether the method has no request body. For other methods, an empty body means that Docker retries a call. */
  bodyless?: boolean;
  run(body: PluginBody): object | Promise<object>;
}

export interface PluginContext {
  log: Log;
  /**
   * The saved bodies of the calls that are not answered yet. If the agent dies during a call, Docker repeats the call
   * without its body, which is then taken from here (unfinished-calls.ts). If this is absent, such calls are rejected.
   */
  calls?: UnfinishedCalls | undefined;
}

export type PluginHandler = (request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** Enough for a container that publishes every TCP and UDP port of the host, with about 110 bytes for each. */
const BODY_LIMIT = 16 << 20;

/** Handlers by the full name of their method. */
export type PluginDriver = ReadonlyMap<string, PluginHandler>;

export function pluginDriver(methods: readonly PluginMethod[], context: PluginContext): PluginDriver {
  return new Map(methods.map((method) => [method.name, pluginHandler(method, context)]));
}

/**
 * Serves the methods of drivers, and answers other requests with 404. It uses no router, to save time: a container's
 * start waits for six calls.
 */
export function pluginListener(...drivers: PluginDriver[]): RequestListener {
  const handlers = new Map(drivers.flatMap((driver) => [...driver]));
  return (request, response) => {
    const [path = ''] = (request.url ?? '').split('?', 1);
    const handler = request.method === 'POST' ? handlers.get(path.slice(1)) : undefined;
    if (handler !== undefined) void handler(request, response);
    else {
      const text = `${request.method} ${path.slice(0, 100)} is not a call of the plugin protocol [NOT_FOUND]`;
      respond(response, 404, { Err: text, Error: text });
    }
  };
}

/**
 * Returns the request handler of a method. It reads the raw request body. If the method refuses the call with a
 * WeirError, such as a UserError, the status is still 200, because Docker then shows the error's text to the user. The
 * status is 400 or 413 for an invalid body, and 500 for a bug.
 */
export function pluginHandler(method: PluginMethod, { log, calls }: PluginContext): PluginHandler {
  return async (request, response) => {
    try {
      const text = await readBody(request);
      respond(
        response,
        200,
        method.bodyless === true ? await method.run({}) : await runRecorded(method, text, calls),
      );
    } catch (error) {
      if (!request.complete) return; // the client closed the connection before the method ran
      const status = httpStatus(error);
      const fields = { reason: describeError(error), ...(status === 500 && { stack: errorStack(error) }) };
      log[status === 500 ? 'error' : 'warn'](`${method.name} failed`, fields);
      respondError(response, status, error);
    }
  };
}

/** Runs the method. The call is recorded as unfinished until the method has ended. */
async function runRecorded(method: PluginMethod, text: string, calls?: UnfinishedCalls): Promise<object> {
  const json = text === '' ? ((await calls?.bodyOf(method.name)) ?? '') : text;
  const body = parseBody(json);
  const finish = calls?.begin(method.name, json);
  try {
    return await method.run(body);
  } finally {
    finish?.();
  }
}

/**
 * Reads the body to its end, also beyond the limit, because the client reads the response only after sending it.
 * @error REQUEST_TOO_LARGE A request to weir's plugin socket, on which Docker calls the network driver, is larger than
 * the limit of 16 MiB.
 */
async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let size = 0;
  request.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size <= BODY_LIMIT) chunks.push(chunk);
  });
  await new Promise((resolve, reject) => {
    request.on('end', resolve).on('error', reject);
  });
  if (size > BODY_LIMIT)
    throw new UserError('REQUEST_TOO_LARGE', `the request has ${size} bytes, the limit is ${BODY_LIMIT}`);
  return Buffer.concat(chunks).toString('utf8');
}

function httpStatus(error: unknown): number {
  if (!(error instanceof WeirError) || error.code === 'BUG') return 500;
  return { BAD_REQUEST: 400, REQUEST_TOO_LARGE: 413 }[error.code] ?? 200;
}

function errorStack(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/**
 * @error BAD_REQUEST A request to weir's plugin socket, on which Docker calls the network driver, is malformed or
 * empty. It is empty if Docker has lost its connection to the agent during the call, because Docker repeats such a call
 * without its content. Run the Docker command again.
 */
function parseBody(text: string): PluginBody {
  if (text === '') {
    const hint = 'Docker lost the connection to the agent during a call; run the command again';
    throw new UserError('BAD_REQUEST', 'the request has no body', { hint });
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new UserError('BAD_REQUEST', 'the request is not valid JSON');
  }
  if (!isObject(value)) throw new UserError('BAD_REQUEST', 'the request is not a JSON object');
  return value;
}

function respondError(response: ServerResponse, status: number, error: unknown): void {
  const code = error instanceof WeirError ? error.code : 'BUG';
  // The text may contain parts of the request.
  const text = `${describeError(error)} ${codeMark(code)}`.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');
  respond(response, status, { Err: text, Error: text });
}

function respond(response: ServerResponse, status: number, body: object): void {
  if (response.headersSent || response.destroyed) return;
  const text = JSON.stringify(body);
  response
    .writeHead(status, { 'Content-Type': PLUGIN_CONTENT_TYPE, 'Content-Length': Buffer.byteLength(text) })
    .end(text);
}

/** Whether a parsed JSON value is an object, and not an array or null. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function wrongType(key: string, want: string): UserError {
  return new UserError('BAD_REQUEST', `${key} must be ${want}`);
}

/** Returns a string field; "" if it is absent or null. */
export function bodyString(body: PluginBody, key: string): string {
  const value = body[key] ?? '';
  if (typeof value !== 'string') throw wrongType(key, 'a string');
  return value;
}

/** Returns a string field. Throws if it is empty. */
export function requiredString(body: PluginBody, key: string): string {
  const value = bodyString(body, key);
  if (value === '') throw wrongType(key, 'a non-empty string');
  return value;
}

/** Returns a boolean field; false if it is absent or null. */
export function bodyBoolean(body: PluginBody, key: string): boolean {
  const value = body[key] ?? false;
  if (typeof value !== 'boolean') throw wrongType(key, 'true or false');
  return value;
}

/** Returns an object field; {} if it is absent or null. */
export function bodyObject(body: PluginBody, key: string): PluginBody {
  const value = body[key] ?? {};
  if (!isObject(value)) throw wrongType(key, 'an object');
  return value;
}

/** Returns an array field; [] if it is absent or null. */
export function bodyList(body: PluginBody, key: string): unknown[] {
  const value = body[key] ?? [];
  if (!Array.isArray(value)) throw wrongType(key, 'a list');
  return value;
}

function codeMark(code: string): string {
  return `[${code}]`;
}

/**
 * Whether an error from Docker's API has its cause in weir's own plugin, which has refused a call with this code. Docker
 * passes on only the text of a plugin's response, so `respondError` writes the code into that text.
 */
export function isPluginRefusal(error: unknown, code: string): boolean {
  return describeError(error).includes(codeMark(code));
}
