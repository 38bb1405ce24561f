/**
 * Parses the part of the labels `weir.ingress` and `weir.egress` that restricts HTTP or Kafka requests. A label is a
 * list of "items", and the request follows an item's port: `[METHOD] [PATH] [OPERATIONS]`, or `produce|consume
 * [TOPIC]`. This file also splits the list, because a comma in a path's regular expression must not end the item.
 *
 * For example, the request of the item `web:80 GET /public/.*` becomes an HTTP rule for that method and path, with any
 * query.
 */
import { splitList, UserError } from '../../base/core/index.ts';
import { LABEL_METHODS } from '../advice/allowance.ts';
import { quote } from '../parse/field.ts';
import { isTooLarge } from '../parse/http-rule.ts';
import { ROLES, TOPIC, TOPIC_HINT } from '../parse/kafka-rule.ts';
import {
  FIELD_METHODS,
  hasValue,
  operationPattern,
  type Operations,
  VERBS,
  withAllValues,
} from '../requests/operations.ts';
import type { HttpRule, KafkaRule, PortRule } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';

const PATH = /^[/(^]|^\.[*+]/;
/** The longest list of names after a verb. It is enough for all operations that one request can have. */
const MAX_NAMES_LENGTH = 4_000;
const AFTER_PORT = /\s(?<=:[\d-]+(?:\/\w+)?\s)/;
/** Parts of a pattern in which a comma does not end the item. */
const ENCLOSED = String.raw`\\.|\[(?:\\.|[^\]\s\\]){1,200}\]|\{\d+,\d*\}`;
/**
 * Matches a comma as in `GET /a,b` or `produce a,b`, where `b` may not be a peer. It stays in the item, which is then
 * refused.
 */
const UNCLEAR_COMMA = String.raw`(?<!\s),(?=[^\s,:]+(?:[\s,]|$))`;
const REQUEST = new RegExp(String.raw`:[\d-]+(?:/\w+)?[ \t]+(?:${ENCLOSED}|${UNCLEAR_COMMA}|[^,\r\n])*`, 'g');

/** Splits a list as `splitList` does, but keeps the commas of patterns. */
export function splitItems(text: string): string[] {
  // NUL stands in for the commas inside requests while the list is split.
  const hidden = text.replace(REQUEST, (request) => request.replaceAll(',', '\0'));
  return splitList(hidden).map((item) => (hidden === text ? item : item.replaceAll('\0', ',')));
}

/** Returns the peer with its port, and the request; it is empty if the item has none. */
export function splitRequest(item: string): [peer: string, request: string] {
  const at = item.search(AFTER_PORT);
  return at < 0 ? [item, ''] : [item.slice(0, at), item.slice(at).trim()];
}

/** Parses the request of an item into HTTP or Kafka rules. Throws UserError POLICY_LABEL_INVALID. */
export function parseRequest(text: string): NonNullable<PortRule['rules']> {
  if (text.replace(new RegExp(ENCLOSED, 'g'), '').includes(','))
    throw invalidItem(
      'has a comma in its request',
      'write | between alternatives, \\, for a comma in a path, or a space before the next peer',
    );
  const words = text.split(/\s+/);
  const role = ROLES.find((each) => each === words[0]?.toLowerCase());
  return role === undefined
    ? { http: parseHttpRules(words) }
    : { kafka: parseKafkaRules(role, words.slice(1)) };
}

function parseKafkaRules(role: (typeof ROLES)[number], [topics, next]: string[]): KafkaRule[] {
  if (next !== undefined) throw unexpected(next);
  return (topics?.split('|') ?? [undefined]).map((topic) => {
    if (topic === undefined) return { role };
    if (TOPIC.test(topic)) return { role, topic };
    throw invalidItem(`${quote(topic)} is not a topic`, TOPIC_HINT);
  });
}

/**
 * Parses `[METHOD] [PATH] [OPERATIONS]`. Operations imply POST, but fields may have PUT and PATCH. An MCP entry without a method also allows GET and DELETE
 * without a body, for the event stream and for ending the session.
 */
function parseHttpRules(words: string[]): HttpRule[] {
  // As the first word, `delete` and `query` are HTTP methods, not operations.
  const at = words.findIndex((word, place) => place > 0 && VERBS.has(word));
  if (at < 0) return [parseMethodAndPath(words)];
  const rule = parseMethodAndPath(words.slice(0, at));
  const { method = 'POST' } = rule;
  const methods = words[at] === 'field' ? FIELD_METHODS : ['POST'];
  if (!method.split('|').every((each) => methods.includes(each)) || rule.path === undefined)
    throw invalidItem(
      `"${words[at]}" needs ${methods.join(' or ')} and a path`,
      `write it as in ${example(words[at])}`,
    );
  const { kind, operations } = parseOperations(words.slice(at));
  const body = { kind, operations: withAllValues(operations) };
  const session: HttpRule = { ...rule, method: 'GET|DELETE', body: 'none' };
  return [{ ...rule, method, body }, ...(body.kind === 'mcp' && !rule.method ? [session] : [])];
}

function example(verb = ''): string {
  return {
    git: 'git.example.com:443 POST /app/git-receive-pack push main|agent/*',
    graphql: `api.example.com:443 POST /graphql ${verb === 'query' ? verb : 'mutation addComment|addLabel'}`,
    mcp: 'mcp.example.com:443 /mcp tool search|read_*',
    json: 'api.example.com:443 POST /notes field title|body',
  }[VERBS.get(verb) ?? 'graphql'];
}

/** Reads verbs of one kind of body, each with its names, as in `push a|b delete c`. Throws UserError POLICY_LABEL_INVALID. */
export function parseOperations(words: readonly string[]): Operations {
  const [first = '', rest] = [words[0], [...words]];
  const kind = VERBS.get(first);
  if (kind === undefined)
    throw invalidItem(
      `${quote(first)} is not an operation`,
      `start with one of ${[...VERBS.keys()].join(', ')}`,
    );
  const operations: string[] = [];
  for (let verb = rest.shift(); verb !== undefined; verb = rest.shift()) {
    if (!VERBS.has(verb)) throw /:\d/.test(verb) ? unexpected(verb) : misplaced(verb, first);
    if (VERBS.get(verb) !== kind)
      throw invalidItem(`"${first}" and "${verb}" are for different requests`, 'write an entry for each');
    operations.push(...(verb === 'query' ? [verb] : parseNames(verb, rest.shift())));
  }
  return { kind, operations };
}

function misplaced(word: string, verb: string): UserError {
  return invalidItem(`${quote(word)} is not expected here`, `write | between names, as in ${example(verb)}`);
}

function parseNames(verb: string, text = ''): string[] {
  const names = text.split('|');
  if (names.includes('')) throw invalidItem(`"${verb}" lacks a name`, `write it as in ${example(verb)}`);
  // These characters form a pattern in a path. In a name they would match nothing, so a denial would silently have no
  // effect.
  if (/[\\()[\]{}?^$'"]|(?:^|[/|_-])\.[*+]/.test(text))
    throw invalidItem(
      `${quote(text)} is not a list of names`,
      'write * for any text, | between names, and %HH for another sign',
    );
  // Only some fields and mutations have a value. For the others, a denial would silently have no effect.
  const wrong = names.find(
    (name) =>
      ['field', 'mutation'].includes(verb) && hasValue(name) && !hasValue(operationPattern(verb, name)),
  );
  if (wrong !== undefined)
    throw invalidItem(
      `weir cannot check the value in ${quote(wrong)}`,
      'write the name alone, or %3D for an equals sign in it',
    );
  if (text.length > MAX_NAMES_LENGTH)
    throw invalidItem('the list of names is too long', 'write several entries');
  return names.map((name) => operationPattern(verb, name));
}

function parseMethodAndPath(words: string[]): HttpRule {
  const methods = (words[0] ?? '').toUpperCase().replace(/^\((.*)\)$/, '$1');
  const hasMethod = methods.split('|').every((each) => LABEL_METHODS.includes(each));
  const [path, next] = words.slice(hasMethod ? 1 : 0);
  if (path !== undefined && !PATH.test(path)) throw unexpected(path);
  if (next !== undefined) throw unexpected(next);
  return checked({
    ...(hasMethod && { method: methods }),
    ...(path !== undefined && { path, anyQuery: true }),
  });
}

function checked(rule: HttpRule): HttpRule {
  try {
    if (!isTooLarge(rule)) return rule;
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    throw invalidItem(`the pattern ${quote(rule.path ?? '')} ${error.message}`, error.hint ?? '');
  }
  throw invalidItem('the pattern is too large', 'write several entries');
}

function unexpected(word: string): UserError {
  if (/:[\d-]+(\/\w+)?$/.test(word)) return invalidItem('a comma is missing', 'write db:5432, web:80');
  return invalidItem(
    `${quote(word)} is not expected here`,
    'write a request as in web:80 GET /public/.* or kafka:9092 produce orders, and a comma before the next peer',
  );
}
