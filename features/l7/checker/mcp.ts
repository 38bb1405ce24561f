/**
 * Lists what a request to a server of the Model Context Protocol (MCP) does, so that rules can allow single tools. The
 * body is JSON-RPC: one message, or a list of them.
 *
 * The result is a list of operations, which HAProxy compares with the rules. A call of the tool `search` is the
 * operation `tool search`, and another method is `call METHOD`. The methods in `HOUSEKEEPING` are no operations, so no
 * rule has to list them. `Unreadable` denies the request.
 */
// past the index: the checker's process loads as little as it can
import { HOUSEKEEPING, operation } from '../../../policy/requests/operations.ts';
import { isJsonObject, type JsonObject, requireKeys } from './json.ts';
import { Unreadable } from './unreadable.ts';

const KEYS = ['jsonrpc', 'id', 'method', 'params', 'result', 'error'];
const METHOD = /^[\w./$-]+$/;
/** Matches the accepted tool names. A server may trim a name, or take a letter outside ASCII for another one. */
const TOOL = /^(?! )[ -~]+(?<! )$/;

/** Returns the name of the called tool. It refuses a second key such as `Name`, which a server could read instead. */
function toolName(params: unknown): string {
  const fields: JsonObject = isJsonObject(params) ? params : {};
  const { name, ...others } = fields;
  const hasSecondName = Object.keys(others).some((key) => key.toLowerCase() === 'name');
  if (typeof name === 'string' && TOOL.test(name) && !hasSecondName) return name;
  throw new Unreadable('calls a tool without one plain name');
}

function readMessage(message: unknown): string[] {
  if (!isJsonObject(message) || message['jsonrpc'] !== '2.0') throw new Unreadable('is not JSON-RPC 2.0');
  requireKeys(message, KEYS);
  const { method, params } = message;
  // A message without a method is the response to a request of the server.
  if (method === undefined) return [];
  if (typeof method !== 'string' || !METHOD.test(method)) throw new Unreadable('has no plain method');
  if (method.toLowerCase() === 'tools/call') return [operation('tool', toolName(params))];
  return HOUSEKEEPING.test(method) ? [] : [operation('call', method)];
}

/** Returns the operations of a request. Throws Unreadable. */
export function readMcp(request: unknown): string[] {
  return Array.isArray(request) ? request.flatMap(readMessage) : readMessage(request);
}
