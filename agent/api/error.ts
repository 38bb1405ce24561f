/** Converts errors to HTTP responses with a status and a one-line message. */
import type { ErrorRequestHandler, RequestHandler } from 'express';
import {
  BugError,
  describeError,
  HostError,
  UserError,
  WeirError,
  type api,
  type Log,
} from '../../base/core/index.ts';

/** Returns an error about an invalid parameter or body. */
export function badRequest(message: string, hint?: string): UserError {
  return new UserError('REQUEST_INVALID', message, hint === undefined ? {} : { hint });
}

/** An error from Express, for example for a body that is too large. Its message can be sent to the client. */
interface HttpError extends Error {
  status: number;
  type?: string;
  /** Of a body that is too large, in bytes. */
  limit?: number;
}

function isHttpError(error: unknown): error is HttpError {
  const status = error instanceof Error && 'status' in error ? error.status : undefined;
  return typeof status === 'number' && status >= 400 && status < 500;
}

function statusOf(error: unknown): number {
  if (isHttpError(error)) return error.status;
  if (error instanceof UserError) return error.code.endsWith('_NOT_FOUND') ? 404 : 400;
  if (error instanceof HostError || (error instanceof WeirError && error.retryable)) return 503;
  return 500;
}

function bodyOf(error: unknown): api.Error {
  if (isHttpError(error) && error.limit !== undefined)
    return { code: 'REQUEST_INVALID', message: `the body is larger than the limit of ${error.limit} bytes` };
  if (isHttpError(error)) return { code: 'REQUEST_INVALID', message: oneLine(error.message) };
  const hint = error instanceof WeirError ? error.hint : undefined;
  const code = error instanceof WeirError ? error.code : 'INTERNAL';
  const known = error instanceof WeirError && !(error instanceof BugError);
  const message = known ? messageOf(error) : `the agent failed: ${messageOf(error)}`;
  return { code, message, ...(hint !== undefined && { hint: oneLine(hint) }) };
}

/** Returns the message with its causes. The hint is a separate field of the response. */
function messageOf(error: unknown): string {
  const text = describeError(error);
  const hint = error instanceof WeirError ? error.hint : undefined;
  return oneLine(hint !== undefined && text.endsWith(` (${hint})`) ? text.slice(0, -hint.length - 3) : text);
}

/** Replaces control characters. Messages contain input from clients, which could break the log line or the terminal. */
function oneLine(text: string): string {
  return text.replace(/[\p{Cc}\u2028\u2029]+/gu, ' ');
}

/** Returns the last handler of the app. It logs internal errors with their stack, but not the errors of clients. */
export function respondWithError(log: Log): ErrorRequestHandler {
  return (error: unknown, request, response, next) => {
    const status = statusOf(error);
    if (status === 500) {
      const stack = error instanceof Error ? error.stack : String(error);
      log.error(`${request.method} ${request.path} failed`, { stack });
    }
    if (response.headersSent) next(error);
    else response.status(status).json(bodyOf(error));
  };
}

/** Rejects requests whose path has no route. */
export const rejectUnknownPath: RequestHandler = (request) => {
  throw new UserError('PATH_NOT_FOUND', `${request.method} ${request.path} is not part of the API`, {
    hint: 'agent/openapi.yaml lists the paths',
  });
};
