/**
 * Lists what the body of an HTTP request does, for rules that method and path cannot express, such as "push only to
 * these branches". It recognizes a git push, a GraphQL request, an MCP message or a plain JSON object, and returns its
 * operations: `push refs/heads/main`, `mutation addComment`, `tool search` or `field title`.
 *
 * This runs in a helper process that has no rules (checker.ts); HAProxy compares the result with them. A body that a
 * server could interpret differently counts as unreadable, and so is denied.
 */
// past the index: the checker's process loads as little as it can
import { type Body, hasValue, type Operations } from '../../../policy/requests/operations.ts';
import { readPush } from './git-push.ts';
import { readGraphql } from './graphql.ts';
import { isJsonObject, type JsonObject, readJson } from './json.ts';
import { readMcp } from './mcp.ts';
import { Unreadable } from './unreadable.ts';
import { fieldOperations } from './values.ts';

/**
 * Why HAProxy needs the body:
 * - `fields`: a rule lists the allowed keys of a JSON object.
 * - `body`: a rule restricts the operations of git, GraphQL or MCP.
 * - `search`: a mutation or tool is denied at another path of the server (rule-out.ts).
 * - `learn`: a sandbox is learning its rules.
 * - `record`: the request is already denied.
 *
 * With the last two, the operations are only reported, and a body without any is no problem.
 */
export type Purpose = 'fields' | 'body' | 'search' | 'learn' | 'record';

/** What HAProxy sends about a request. */
export interface Question {
  purpose: Purpose;
  /** The value of Content-Type; empty without one. */
  type: string;
  /** Whether the request has Content-Encoding or Upgrade, or has Content-Type twice. */
  isWrapped: boolean;
  /** Whether the only reason for `isWrapped` is one Content-Encoding, gzip. */
  isGzip?: boolean;
  /** Whether the URL has a query. */
  hasQuery: boolean;
  /** The start of the body. */
  body: Buffer;
  /** Whether `body` is the complete body. */
  isWhole: boolean;
}

const PUSH_TYPE = 'application/x-git-receive-pack-request';
const JSON_TYPE = /^application\/json(; ?charset=utf-?8)?$/i;
/** The default values of Content-Type in curl and in scripts. */
const DEFAULT_TYPE = /^(|(application\/x-www-form-urlencoded|text\/plain)(; ?charset=utf-?8)?)$/i;
/**
 * @limit L7 | characters in the list of what one request does (the refs of a git push, GraphQL mutations, MCP tools or
 * JSON fields), if a rule restricts these | The request is denied, because the body "has too many operations". Split it
 * into several requests, for example by pushing fewer branches at once.
 */
const MAX_LENGTH = 4_000;

/**
 * Returns whether a server could read form fields from a JSON body. Read as a form, JSON is one field whose name starts
 * with a bracket, unless it has `&` or `;` before an equals sign.
 */
function hasFormFields(body: Buffer): boolean {
  return /[&;]/.test(body.toString('latin1', 0, Math.max(0, body.lastIndexOf('='))));
}

function readFields(value: JsonObject): Operations {
  const operations = Object.entries(value).flatMap(([key, each]) => fieldOperations(key, each));
  return { kind: 'json', operations };
}

/** Returns the keys of a JSON object if a rule asks for these. Otherwise it tells GraphQL from MCP by the keys. */
function readJsonBody({ purpose, type, body, isWhole }: Question): Operations {
  if (!JSON_TYPE.test(type) && (!DEFAULT_TYPE.test(type) || hasFormFields(body)))
    throw new Unreadable('needs the header Content-Type: application/json');
  if (!isWhole) throw new Unreadable('is larger than 60 KiB');
  const value = readJson(body);
  const isObject = isJsonObject(value);
  if (isObject && purpose === 'fields') return readFields(value);
  if (isObject && 'query' in value) return { kind: 'graphql', operations: readGraphql(value) };
  const [first] = [value].flat();
  if (isJsonObject(first) && 'jsonrpc' in first) return { kind: 'mcp', operations: readMcp(value) };
  return readUnasked(value, purpose);
}

/** Returns the fields of an object that could approve, merge or close, so that the advice for it can name them. */
function readUnasked(value: unknown, purpose: Purpose): Operations {
  const fields = isJsonObject(value) && ['record', 'learn'].includes(purpose) ? readFields(value) : undefined;
  if (fields?.operations.some(hasValue)) return fields;
  throw new Unreadable('is neither one GraphQL document nor a message of MCP');
}

function readOperations(question: Question): Operations {
  const { type, isWrapped, hasQuery, body, isWhole } = question;
  if (isWrapped) throw new Unreadable('is compressed, or has an upgrade or two types');
  const found: Operations =
    type === PUSH_TYPE ? { kind: 'git', operations: readPush(body, isWhole) } : readJsonBody(question);
  // An MCP server keeps its session in the URL's query. Other servers may take operations or fields from it.
  if (hasQuery && found.kind !== 'mcp')
    throw new Unreadable('does not count alone, since the URL has a query');
  const operations = [...new Set(found.operations)];
  if (operations.join(' ').length > MAX_LENGTH) throw new Unreadable('has too many operations');
  return { kind: found.kind, operations };
}

/** Returns the operations of a request, or the reason why its body is unreadable. Never throws. */
export function readBody(question: Question): Body {
  try {
    return readOperations(question);
  } catch (error) {
    return { problem: `the body ${error instanceof Unreadable ? error.message : 'could not be read'}` };
  }
}
