/** Parses what follows the port in an item of a label: `[METHOD] [PATH] [query]`, or `produce|consume [TOPIC]`. */
import { splitList, UserError } from '../../base/core/index.ts';
import { LABEL_METHODS } from '../advice/allowance.ts';
import { quote } from '../parse/field.ts';
import { isTooLarge } from '../parse/http-rule.ts';
import { ROLES, TOPIC, TOPIC_HINT } from '../parse/kafka-rule.ts';
import type { HttpRule, KafkaRule, PortRule } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';

const PATH = /^[/(^]|^\.[*+]/;
const AFTER_PORT = /\s(?<=:[\d-]+(?:\/\w+)?\s)/;
/** Parts of a pattern in which a comma does not end the item. */
const ENCLOSED = String.raw`\\.|\[(?:\\.|[^\]\s\\]){1,200}\]|\{\d+,\d*\}`;
/** In `GET /a,b` and `produce a,b`, the `b` may be no peer. It stays in the item, which is then refused. */
const UNCLEAR_COMMA = String.raw`(?<!\s),(?=[^\s,:]+(?:[\s,]|$))`;
const REQUEST = new RegExp(String.raw`:[\d-]+(?:/\w+)?[ \t]+(?:${ENCLOSED}|${UNCLEAR_COMMA}|[^,\r\n])*`, 'g');

/** As `splitList`, but keeps the commas of patterns. */
export function splitItems(text: string): string[] {
  const hidden = text.replace(REQUEST, (request) => request.replaceAll(',', '\0'));
  return splitList(hidden).map((item) => (hidden === text ? item : item.replaceAll('\0', ',')));
}

/** Returns the peer with its port, and the request; it is empty if the item has none. */
export function splitRequest(item: string): [peer: string, request: string] {
  const at = item.search(AFTER_PORT);
  return at < 0 ? [item, ''] : [item.slice(0, at), item.slice(at).trim()];
}

/** Throws UserError POLICY_LABEL_INVALID. */
export function parseRequest(text: string): NonNullable<PortRule['rules']> {
  if (text.replace(new RegExp(ENCLOSED, 'g'), '').includes(','))
    throw invalidItem(
      'has a comma in its request',
      'write | between alternatives, \\, for a comma in a path, or a space before the next peer',
    );
  const words = text.split(/\s+/);
  const role = ROLES.find((each) => each === words[0]?.toLowerCase());
  return role === undefined
    ? { http: [parseHttpRule(words)] }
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

function parseHttpRule(words: string[]): HttpRule {
  if (words.length === 1 || words.at(-1) !== 'query') return parseMethodAndPath(words);
  const rule = parseMethodAndPath(words.slice(0, -1));
  if (rule.method === 'POST' && rule.path !== undefined) return { ...rule, body: 'query' };
  throw invalidItem(
    '"query" needs POST and a path',
    'write it as in api.example.com:443 POST /graphql query',
  );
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
  throw invalidItem('the pattern is too large', 'write several items');
}

function unexpected(word: string): UserError {
  if (/:[\d-]+(\/\w+)?$/.test(word)) return invalidItem('a comma is missing', 'write db:5432, web:80');
  return invalidItem(
    `${quote(word)} is not expected here`,
    'write a request as in web:80 GET /public/.* or kafka:9092 produce orders, and a comma before the next peer',
  );
}
