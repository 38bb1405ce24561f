/**
 * The types and helpers for writing handlers of the agent's HTTP API, which the `weir` commands call. Each part of the
 * agent provides `Routes`: functions named after the `operationId` in agent/openapi.yaml, from which their parameter
 * and result types are generated. agent/api/router.ts calls them.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Operations } from './api.gen.ts';
import { UserError } from './errors.ts';

export type OperationId = keyof Operations;

/** A line of the audit log. */
export interface AuditChange {
  /** The kind of change, such as "policy.import". */
  event: string;
  [detail: string]: unknown;
}

/** A request. Its parameters are as openapi.yaml describes them. */
export interface Call<Id extends OperationId = OperationId> {
  /** The variable part of the path. */
  id: Operations[Id]['id'];
  query: Operations[Id]['query'];
  /** Returns the body. Throws UserError REQUEST_INVALID unless it matches openapi.yaml. */
  body(): Operations[Id]['body'];
  /** Returns the body as JSON, without checking it against openapi.yaml. */
  json(): { text: string; value: unknown };
  /** Writes a line to the audit log, with the calling user. */
  audit(change: AuditChange): void;
  /** The name of the calling user; under sudo, the login name. A GET has none. */
  user?: string | undefined;
  request: IncomingMessage;
  /** The raw response. Only routes that stream write to it. */
  response: ServerResponse;
}

/** What a route returns. Those of the history send their bodies themselves, because they keep the edges only as JSON. */
type Result<Id extends OperationId> = Id extends 'getHistory' | 'getActivity'
  ? void
  : Operations[Id]['result'];

/**
 * A route returns the body of the response. Its errors reach the client as one line: UserError with status 400, or 404 if
 * the code ends in _NOT_FOUND; HostError and retryable errors with 503; all others with 500, and they are logged.
 */
export type Routes = {
  [Id in OperationId]?: (call: Call<Id>) => Result<Id> | Promise<Result<Id>>;
};

/** Returns an error about an invalid parameter or body. */
export function badRequest(message: string, hint?: string): UserError {
  return new UserError('REQUEST_INVALID', message, hint === undefined ? {} : { hint });
}

/** Shortens a client's text for a message. */
export function clip(text: string): string {
  return text.length > 60 ? `${text.slice(0, 57)}...` : text;
}

/** Sends the head of a response that has one JSON value in each line. */
export function beginStream(response: ServerResponse): void {
  response.setHeader('content-type', 'application/x-ndjson');
  response.flushHeaders();
}
