/**
 * The HTTP side of the agent's API, which the `weir` commands and scripts call on a Unix socket. The subsystems supply
 * the routes: one function for each operation of agent/openapi.yaml. This file checks each request against that
 * description, calls the route, and turns its result or error into a response.
 */
import express, {
  type ErrorRequestHandler,
  type Express,
  type Request,
  type RequestHandler,
  type Response,
} from 'express';
import {
  type api,
  type AuditChange,
  BugError,
  type Call,
  clip,
  describeError,
  errorParts,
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
  /**
   * Set for user.sock, which serves a part of the API to everyone who may use Docker (user-socket.ts). There, a request
   * without a route gets 403 instead of 404.
   */
  isShared?: boolean;
}

/**
 * @error ROOT_ONLY The command needs root, and was run by another user. Run it as root, for example with `sudo`. Users
 * who may use Docker can run [some commands without root](sandbox.md#without-root), such as `weir run`.
 */
const REFUSAL: api.Error = {
  code: 'ROOT_ONLY',
  message: 'no permission for this command',
  hint: 'run it as root; users of Docker may use weir run, weir allow, weir preset and weir observe',
};

/** Creates the Express app. It does not listen on a socket. */
export function createRouter(routes: Routes, { log, auditLog, isShared = false }: RouterOptions): Express {
  const app = express().disable('x-powered-by').disable('etag').enable('case sensitive routing');
  for (const id of Object.keys(routes) as OperationId[]) {
    const [method, path] = OPERATIONS[id];
    const checks = REQUEST_CHECKS[id] ?? {};
    const route = routes[id] as (call: Call) => unknown;
    // a compressed body is rejected, so that the limit applies to the parsed text
    const readBody = express.raw({
      type: () => checks.body !== undefined,
      limit: checks.bodyBytes ?? BODY_BYTES,
      inflate: false,
    });
    app[method](path.replace('{id}', ':id'), readBody, async (request, response) => {
      let result: unknown;
      try {
        result = await route(createCall(checks, auditLog, request, response));
      } finally {
        await drain(request);
      }
      if (!response.headersSent) response.json(result);
    });
  }
  app.use(isShared ? (_request, response) => void response.status(403).json(REFUSAL) : rejectUnknownPath);
  app.use(respondWithError(log));
  return app;
}

/** Waits for the rest of a body that the route has not read. A client that is still sending would lose the response. */
async function drain(request: Request): Promise<void> {
  if (!request.complete && !request.destroyed)
    await new Promise((resolve) => request.once('end', resolve).once('close', resolve).resume());
}

/** Builds the argument of a route. The ID and the query are checked now, the body only when the route calls `body()`. */
function createCall(
  checks: RequestChecks,
  auditLog: RouterOptions['auditLog'],
  request: Request,
  response: Response,
): Call {
  // identify the caller now, because its process may have ended by the time the change is made
  const peer = request.method === 'GET' ? undefined : peerCredentials(request.socket);
  const user = peer && identifyCaller(peer);
  const quote: Quote = checks.isSecret === true ? () => '…' : clip;
  let parsed: { text: string; value: unknown } | undefined;
  const json = (): NonNullable<typeof parsed> => (parsed ??= parseJson(request.body, quote));
  const id = String(request.params['id'] ?? '');
  return {
    id: checks.id?.([id], 'id') ?? id,
    query: parseQuery(request.originalUrl, checks.query ?? {}, quote),
    body: () => {
      const { value } = json();
      checks.body?.(value, '$', quote);
      return value;
    },
    json,
    audit: (change: AuditChange) => auditLog.write({ origin: 'api', user }, change),
    user: user && (user.loginName ?? user.name ?? `uid ${user.uid}`),
    request,
    response,
  } as unknown as Call; // the generated checks, not the compiler, ensure the operation's types
}

/** An error from Express, for example for a body that is too large. Its message can be sent to the client. */
interface HttpError extends Error {
  status: number;
  type?: string;
  /** The limit in bytes that the body has exceeded. */
  limit?: number;
}

function isHttpError(error: unknown): error is HttpError {
  const status = error instanceof Error && 'status' in error ? error.status : undefined;
  return typeof status === 'number' && status >= 400 && status < 500;
}

function httpStatus(error: unknown): number {
  if (isHttpError(error)) return error.status;
  if (error instanceof UserError) return error.code.endsWith('_NOT_FOUND') ? 404 : 400;
  if (error instanceof HostError || (error instanceof WeirError && error.retryable)) return 503;
  return 500;
}

/**
 * @error REQUEST_INVALID A request to the agent's API is too large, or does not match the API's description in
 * `agent/openapi.yaml`. Nothing was changed.
 * @error INTERNAL The agent failed unexpectedly. Its log contains the stack trace; please report it.
 */
function errorBody(error: unknown): api.Error {
  if (isHttpError(error) && error.limit !== undefined)
    return { code: 'REQUEST_INVALID', message: `the body is larger than the limit of ${error.limit} bytes` };
  if (isHttpError(error)) return { code: 'REQUEST_INVALID', message: oneLine(error.message) };
  const hint = error instanceof WeirError ? error.hint : undefined;
  const code = error instanceof WeirError ? error.code : 'INTERNAL';
  const known = error instanceof WeirError && !(error instanceof BugError);
  const message = known ? errorMessage(error) : `the agent failed: ${errorMessage(error)}`;
  return { code, message, ...(hint !== undefined && { hint: oneLine(hint) }) };
}

/** Returns the message with its causes. It leaves out the error's hint, which is a separate field of the response. */
function errorMessage(error: unknown): string {
  const hasOwnHint = error instanceof WeirError && error.hint !== undefined;
  return oneLine(hasOwnHint ? errorParts(error).line : describeError(error));
}

/** Replaces control characters. Messages contain input from clients, which could break the log line or the terminal. */
function oneLine(text: string): string {
  return text.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');
}

/** Returns the last handler of the app. It logs internal errors with their stack, but not the errors of clients. */
function respondWithError(log: Log): ErrorRequestHandler {
  return (error: unknown, request, response, next) => {
    const status = httpStatus(error);
    if (status === 500) {
      const stack = error instanceof Error ? error.stack : String(error);
      log.error(`${request.method} ${request.path} failed`, { stack });
    }
    if (response.headersSent) next(error);
    else response.status(status).json(errorBody(error));
  };
}

/**
 * Rejects requests whose path has no route.
 * @error PATH_NOT_FOUND The agent's API has no operation with the path and method of the request. `agent/openapi.yaml`
 * lists all operations.
 */
const rejectUnknownPath: RequestHandler = (request) => {
  throw new UserError('PATH_NOT_FOUND', `${request.method} ${request.path} is not part of the API`, {
    hint: 'agent/openapi.yaml lists the paths',
  });
};
