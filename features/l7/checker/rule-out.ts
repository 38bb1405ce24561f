/**
 * Tells which requests are certainly no call of GraphQL or MCP. A denied mutation or tool is denied at every path of its
 * server, which may also take uploads and have a REST API. These requests must pass, although read-body.ts cannot list
 * their operations.
 *
 * A kind is ruled out only if even a lax server could not find it in the body: one that ignores Content-Type, unknown
 * keys and the case of keys. So JSON that cannot be read to its end may be anything.
 */
import { constants, gunzipSync } from 'node:zlib';
// past the index: the checker's process loads as little as it can
import { type BodyKind, SERVER_WIDE } from '../../../policy/requests/operations.ts';
import { isJsonObject, readJson } from './json.ts';
import type { Question } from './read-body.ts';

const MAX_UNPACKED = 512 * 1024;
/** Matches what parsers skip before JSON: white space, a byte order mark, and the zeros of UTF-16 and UTF-32. */
const PADDING = /^(?:[^!-\xff]|[\xef\xbb\xbf\xfe\xff])+/;
/** Matches the keys that name a stored GraphQL operation. */
const STORED = /^(?:operationname|(?:operation|query|document)id|doc_id)$/;
const FORM_FIELD = /(?:^|[&;])[+ ]*(?:query|operations?|extensions|variables|(?:query|doc|document)_?id)=/i;
/** Matches the header of a part whose name is one of GraphQL, or has an escape or an encoding. */
const PART = /\bname\s*(?:\*|=\s*"?(?:query|operations|graphql|[^"\r\n]{0,64}[\\%]))/i;

/** Returns the kinds that one key of a JSON object points to. */
function kindsOfKey(key: string, value: unknown, keys: readonly string[]): BodyKind[] {
  const text = JSON.stringify(value);
  if (key === 'jsonrpc' || (key === 'method' && text.includes('/'))) return ['mcp'];
  const isDocument = key === 'query' && !isJsonObject(value) && text.includes('{');
  const isStored =
    STORED.test(key) ||
    (key === 'extensions' && /persisted/i.test(text)) ||
    (key === 'id' && keys.includes('variables'));
  return isDocument || isStored ? ['graphql'] : [];
}

function kindsInJson(value: unknown): BodyKind[] {
  if (Array.isArray(value)) return value.flatMap(kindsInJson);
  if (!isJsonObject(value)) return [];
  // The way through upper case also folds the long s, as Go's parser does.
  const keys = Object.keys(value).map((key) => key.toUpperCase().toLowerCase());
  return Object.values(value).flatMap((each, at) =>
    // Rails reads a batch from the key `_json`.
    keys[at] === '_json' ? kindsInJson(each) : kindsOfKey(keys[at]!, each, keys),
  );
}

/** Whether a body may be GraphQL in another form than JSON: a document alone, a form, or the upload of a file. */
function mayBeOtherGraphql({ type, isWhole }: Question, text: string): boolean {
  if (/graphql/i.test(type)) return true;
  if (/multipart/i.test(type)) return !isWhole || PART.test(text);
  if (type !== '' && !/urlencoded/i.test(type)) return false;
  const decoded = text.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCodePoint(Number.parseInt(hex, 16)),
  );
  return !isWhole || FORM_FIELD.test(decoded);
}

/** Returns the kinds that a body may have. Throws for JSON that is not valid. */
function possibleKinds(question: Question): readonly BodyKind[] {
  const { type, isWrapped, body, isWhole } = question;
  if (isWrapped) return SERVER_WIDE;
  const text = body.toString('latin1');
  const start = text.replace(PADDING, '');
  if (start === '') return isWhole ? [] : SERVER_WIDE;
  const others: BodyKind[] = mayBeOtherGraphql(question, text) ? ['graphql'] : [];
  if (!/json/i.test(type) && !/^[{["]/.test(start)) return others;
  if (!isWhole || /charset\s*=(?!"?utf-?8)/i.test(type)) return SERVER_WIDE;
  const value = readJson(body);
  // Some servers parse a string again.
  return typeof value === 'string' ? SERVER_WIDE : [...others, ...kindsInJson(value)];
}

/** Returns those of `SERVER_WIDE` that a body cannot be. Never throws. */
export function ruleOut(question: Question): BodyKind[] {
  try {
    const possible = possibleKinds(unpacked(question));
    return SERVER_WIDE.filter((kind) => !possible.includes(kind));
  } catch {
    return [];
  }
}

/** Returns the start of a body in gzip as plain data, because git compresses the requests of a fetch. Throws if it is too large. */
function unpacked(question: Question): Question {
  if (question.isGzip !== true) return question;
  const body = gunzipSync(question.body, {
    finishFlush: constants.Z_SYNC_FLUSH,
    maxOutputLength: MAX_UNPACKED,
  });
  return { ...question, body, isWrapped: false };
}
