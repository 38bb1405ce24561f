/** Serves routes as agent/openapi.yaml describes them: checks each request, and turns results and errors into responses. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import {
  type api,
  type AuditChange,
  BugError,
  type Call,
  clip,
  describeError,
  HostError,
  type Log,
  type OperationId,
  OPERATIONS,
  type Routes,
  UserError,
  WeirError,
} from '../../base/core/index.ts';
import { type AuditLog, identifyCaller } from '../../base/feature/index.ts';
import { peerCredentials } from '../../base/kernel/index.ts';
import { parseJson, parseQuery, type Quote, type RequestChecks } from './checks.ts';
import { REQUEST_CHECKS } from './request-checks.gen.ts';

const BODY_BYTES = 64 * 1024;

export interface RouterOptions {
  log: Log;
  auditLog: Pick<AuditLog, 'write'>;
  /** Set for the socket of Docker's users, where all other requests are forbidden. */
  isShared?: boolean;
}

/**
 * @error ROOT_ONLY Users of Docker have [a part of the API](sandbox.md#without-root). This command needs root.
 */
const REFUSAL: api.Error = {
  code: 'ROOT_ONLY',
  message: 'no permission for this command',
  hint: 'run it as root; users of Docker may use weir run, weir allow, weir preset and weir observe',
};

/** The path of a request's target, which may be a whole URL. */
const PATH = /^(?:[a-z]+:\/\/[^/?#]*)?([^?#]*)/i;

/** Refuses a request with another status than that of a UserError. */
class RequestError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Creates the handler of all requests. It does not use Express, which would take 3 MB of the agent's memory. */
export function createRouter(
  routes: Routes,
  { log, auditLog, isShared = false }: RouterOptions,
): RequestListener {
  const answer = async (request: IncomingMessage, response: ServerResponse, path: string): Promise<void> => {
    const found = findOperation(routes, request.method ?? '', path);
    if (found === undefined && isShared) return respond(response, 403, REFUSAL);
    if (found === undefined) throw unknownPath(request, path);
    const checks = REQUEST_CHECKS[found.operation] ?? {};
    const route = routes[found.operation] as (call: Call) => unknown;
    let result: unknown;
    try {
      const body = checks.body && (await readBody(request, checks.bodyBytes ?? BODY_BYTES));
      result = await route(createCall(checks, auditLog, { request, response, body, id: found.id }));
    } finally {
      await drain(request);
    }
    if (!response.headersSent) respond(response, 200, result);
  };
  return (request, response) => {
    const path = PATH.exec(request.url ?? '')?.[1] || '/';
    answer(request, response, path).catch((error: unknown) => {
      const status = httpStatus(error);
      const stack = error instanceof Error ? error.stack : String(error);
      if (status === 500) log.error(`${request.method} ${path} failed`, { stack });
      if (response.headersSent) response.destroy();
      else respond(response, status, errorBody(error));
    });
  };
}

/** Returns the first operation with a route that matches, and the variable part of the path. It may end with a slash. */
function findOperation(
  routes: Routes,
  method: string,
  path: string,
): { operation: OperationId; id: string } | undefined {
  const wanted = method === 'HEAD' ? 'get' : method.toLowerCase();
  const given = path.replace(/\/$/, '').split('/');
  for (const operation of Object.keys(routes) as OperationId[]) {
    const parts = OPERATIONS[operation][1].split('/');
    const matches = (part: string, at: number): boolean =>
      part === '{id}' ? given[at] !== '' : given[at] === part;
    if (parts.length !== given.length || !parts.every(matches)) continue;
    const id = decodeId(given[parts.indexOf('{id}')] ?? '');
    if (OPERATIONS[operation][0] === wanted) return { operation, id };
  }
  return undefined;
}

function decodeId(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new RequestError(400, `Failed to decode param '${text}'`);
  }
}

/** Rejects a compressed body, so that the limit applies to the parsed text. */
async function readBody(request: IncomingMessage, limit: number): Promise<Buffer> {
  if ((request.headers['content-encoding'] || 'identity').toLowerCase() !== 'identity')
    throw new RequestError(415, 'content encoding unsupported');
  const chunks: Buffer[] = [];
  let size = 0;
  request.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size <= limit) chunks.push(chunk);
  });
  await new Promise((resolve) => request.once('end', resolve).once('close', resolve));
  if (!request.readableEnded) throw new RequestError(400, 'request aborted');
  if (size > limit) throw new RequestError(413, `the body is larger than the limit of ${limit} bytes`);
  return Buffer.concat(chunks.splice(0));
}

function respond(response: ServerResponse, status: number, body: unknown): void {
  const text = body === undefined ? '' : JSON.stringify(body);
  const headers = {
    'Content-Type': 'application/json; charset=utf-8',
    'Content-Length': Buffer.byteLength(text),
  };
  response.writeHead(status, headers).end(text);
}

/** Waits for the rest of a body that the route has not read. A client that is still sending would lose the response. */
async function drain(request: IncomingMessage): Promise<void> {
  if (!request.complete && !request.destroyed)
    await new Promise((resolve) => request.once('end', resolve).once('close', resolve).resume());
}

function createCall(
  checks: RequestChecks,
  auditLog: RouterOptions['auditLog'],
  {
    request,
    response,
    body,
    id,
  }: Pick<Call, 'request' | 'response'> & { body: Buffer | undefined; id: string },
): Call {
  // the caller may have gone when the change is made
  const peer = request.method === 'GET' ? undefined : peerCredentials(request.socket);
  const user = peer && identifyCaller(peer);
  const quote: Quote = checks.isSecret === true ? () => '…' : clip;
  let parsed: { text: string; value: unknown } | undefined;
  const json = (): NonNullable<typeof parsed> => (parsed ??= parseJson(body, quote));
  return {
    id: checks.id?.([id], 'id') ?? id,
    query: parseQuery(request.url ?? '', checks.query ?? {}, quote),
    body: () => {
      const { value } = json();
      checks.body?.(value, '$', quote);
      return value;
    },
    json,
    audit: (change: AuditChange) => auditLog.write({ origin: 'api', user }, change),
    request,
    response,
  } as unknown as Call; // the generated checks, not the compiler, ensure the operation's types
}

function httpStatus(error: unknown): number {
  if (error instanceof RequestError) return error.status;
  if (error instanceof UserError) return error.code.endsWith('_NOT_FOUND') ? 404 : 400;
  if (error instanceof HostError || (error instanceof WeirError && error.retryable)) return 503;
  return 500;
}

/**
 * @error REQUEST_INVALID A request to the API does not match `agent/openapi.yaml`, or is too large. Nothing was
 * changed.
 * @error INTERNAL The agent failed unexpectedly. Its log contains the stack trace; please report it.
 */
function errorBody(error: unknown): api.Error {
  if (error instanceof RequestError) return { code: 'REQUEST_INVALID', message: oneLine(error.message) };
  const hint = error instanceof WeirError ? error.hint : undefined;
  const code = error instanceof WeirError ? error.code : 'INTERNAL';
  const known = error instanceof WeirError && !(error instanceof BugError);
  const message = known ? errorMessage(error) : `the agent failed: ${errorMessage(error)}`;
  return { code, message, ...(hint !== undefined && { hint: oneLine(hint) }) };
}

/** Returns the message with its causes. The hint is a separate field of the response. */
function errorMessage(error: unknown): string {
  const text = describeError(error);
  const hint = error instanceof WeirError ? error.hint : undefined;
  return oneLine(hint !== undefined && text.endsWith(` (${hint})`) ? text.slice(0, -hint.length - 3) : text);
}

/** Replaces control characters. Messages contain input from clients, which could break the log line or the terminal. */
function oneLine(text: string): string {
  return text.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');
}

/** @error PATH_NOT_FOUND `agent/openapi.yaml` does not have this path or method. */
function unknownPath({ method }: IncomingMessage, path: string): UserError {
  return new UserError('PATH_NOT_FOUND', `${method} ${path} is not part of the API`, {
    hint: 'agent/openapi.yaml lists the paths',
  });
}
