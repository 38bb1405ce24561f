/**
 * Decides whether an HTTP request matches an entry of the container label `weir.egress-deny`, such as
 * `api.example.com:443 PUT /admin`. A "spelling" is one of several ways to write the same request.
 *
 * Servers accept many spellings of one request, so a denial that compared only the text would be easy to evade. An allow
 * rule must not match any spelling that a server could read as another request (target.ts). A denial is the opposite: it
 * must match every spelling that a server could read as the denied request. So the path's pattern is widened to those
 * spellings, and a request that is too ambiguous to judge matches every path or method (`SPELLED`).
 *
 * For example, a denial of the path `/admin` also matches `/ADMIN`, `//admin`, `/admin/`, `/admin;x=1` and
 * `/admin.json`. It matches `/a/../b` too, like every path with a dot segment.
 */
import { hostPattern, selectsName } from '../resolve/dns-name.ts';
import type { DeniedName } from '../rule.ts';
import { compileAutomaton } from './automaton.ts';
import { type ByteSet, hasAtMost, hasByte, namedClass, toByteSet } from './byte-set.ts';
import { matchesEmpty, partsIn } from './compose.ts';
import type { Clause } from './filter.ts';
import { hasBody } from './http.ts';
import { mayHaveOperation, type Operations, SERVER_WIDE, STREAM_TYPES } from './operations.ts';
import { parsePattern, type Pattern } from './pattern.ts';
import { MARK } from './query-split.ts';
import type { HttpRequest } from './request.ts';

export type Denials = readonly Clause<DeniedName>[];

const SLASHES = String.raw`[/\\]|%2f|%5c`;
const SEPARATORS = `${SLASHES}|;|%3b`;

/**
 * Regular expressions that mean the same in JavaScript and PCRE. Match them ignoring case, with a line feed after the
 * target.
 */
export const SPELLED = {
  /**
   * Matches a path that could stand for any other path. It has a dot segment, a fragment, a byte outside ASCII, or an
   * escape that is invalid, double-encoded, overlong, or encodes a character that needs no escape.
   */
  anyPath: String.raw`[^?\n]*?(?:%(?:00|25[\da-f]{2}|c[01]|2[de]|3\d|[46][1-9a-f]|[57][\da]|5f|7e|(?![\da-f]{2}))|[^!-~\n]|\x23|(?:${SEPARATORS})\.{1,2}(?:${SEPARATORS}|%20|[?\n]))`,
  /** The names of the headers that make a server override the path, and of those that make it override the method. */
  pathHeader: 'x[-_](?:original|rewrite)[-_]ur[il]',
  methodHeader: 'x[-_](?:http[-_])?method(?:[-_]override)?',
  /** Matches a query with a parameter that overrides the method. Any name with an escaped letter could be that parameter. */
  methodParameter: String.raw`[^?\n]*\?(?:[^\n]*[&;])?(?:(?:[_.+]|%20)method|(?:\$|%24)httpmethod|[^=&\n]*%(?:2e|5f|[46][1-9a-f]|[57][\da])[^=&\n\[%]*)=`,
  /**
   * The content types of a POST in which frameworks look for the field `_method`. They also look in a body without a
   * type.
   */
  formType: 'application/x-www-form-urlencoded|multipart/',
  /** Matches a query with a GraphQL document or the ID of a stored one. Any name with an escaped letter could be that. */
  graphqlParameter: String.raw`[^?\n]*\?(?:[^\n]*[&;])?(?:\+|%20)*(?:(?:query|extensions|[\w%]{0,30}%[4-7][\w%]{1,30})=[^&\n]*(?:\x7b|%7b)|(?:documentid|doc_id)=)`,
};

const SLASH = toByteSet('/');
const UNRESERVED = (namedClass('alnum') ?? 0n) | toByteSet('-._~');
const ESCAPE_BYTES = (namedClass('xdigit') ?? 0n) | toByteSet('%');
/** The parameters of a segment, as in `/a;x=1/b`. Servlet containers remove them. */
const PARAMETERS = '(?:(?:;|%3b)[^/?]*)?';
const SEPARATOR = parsePattern(`(?:${PARAMETERS}(?:${SLASHES}))+`);
/** The suffixes that servers ignore at the end of a path: a format as in Rails (`.json`), slashes, dots and spaces. */
const END = parsePattern(
  String.raw`(?:\.json|\.xml)?(?:${PARAMETERS}(?:${SLASHES})|%20|%09|\.)*${PARAMETERS}`,
);
const ANY_ESCAPE = parsePattern('%[0-9a-f]{2}');

export function hasRequest({ method, path }: DeniedName): boolean {
  return (method ?? path) !== undefined;
}

/** Returns the methods that an entry denies, as a pattern. A server answers HEAD by running GET. */
export function deniedMethods(method: string): string {
  return method.split('|').includes('GET') ? `${method}|HEAD` : method;
}

/** Returns the pattern for all spellings of the paths of an entry, in lower case and without a query. Throws as `parsePattern`. */
export function deniedPaths(path: string, ignoresCase: boolean): Pattern {
  const decoded = path.replaceAll(/%([0-7][\da-f])/gi, String.raw`\x$1`);
  return { kind: 'sequence', parts: [respelled(withOptionalSlash(parsePattern(decoded, ignoresCase))), END] };
}

/** Makes `/a/.*` match `/a` too. */
function withOptionalSlash(pattern: Pattern): Pattern {
  if (pattern.kind === 'choice') return { ...pattern, parts: pattern.parts.map(withOptionalSlash) };
  if (pattern.kind !== 'sequence') return pattern;
  const parts = partsIn(pattern);
  const at = parts.findLastIndex((part) => !matchesEmpty(part));
  const [last, before, after] = [parts[at], parts.slice(0, at), parts.slice(at + 1)];
  if (last === undefined) return pattern;
  if (last.kind !== 'byte' || last.set !== SLASH)
    return { ...pattern, parts: [...before, withOptionalSlash(last), ...after] };
  const tail: Pattern = { kind: 'sequence', parts: [last, ...after] };
  return { ...pattern, parts: [...before, { kind: 'repeat', part: tail, min: 0, max: 1 }] };
}

/**
 * Widens each byte of a pattern to its other spellings, such as its `%HH` escape. `MARK` is the `?` that starts the query,
 * which no part of a path can match.
 */
function respelled(pattern: Pattern): Pattern {
  if (pattern.kind === 'byte') return respelledByte(pattern.set & ~MARK);
  if (pattern.kind !== 'repeat')
    return 'parts' in pattern ? { ...pattern, parts: pattern.parts.map(respelled) } : pattern;
  const { part, max } = pattern;
  // Wildcards such as `.*` and `[^/]+` already match escapes, so they need no alternatives.
  const isWide = part.kind === 'byte' && max === Infinity && (part.set & ESCAPE_BYTES) === ESCAPE_BYTES;
  return { ...pattern, part: isWide ? { kind: 'byte', set: part.set & ~MARK } : respelled(part) };
}

function respelledByte(set: ByteSet): Pattern {
  if (set === SLASH) return SEPARATOR;
  const reserved = set & ~UNRESERVED & ~SLASH;
  const escapes = hasAtMost(reserved, 1) ? escapeOfByte(reserved) : [ANY_ESCAPE];
  const parts: Pattern[] = [{ kind: 'byte', set }, ...escapes, ...((set & SLASH) === 0n ? [] : [SEPARATOR])];
  return parts.length === 1 ? { kind: 'byte', set } : { kind: 'choice', parts };
}

function escapeOfByte(set: ByteSet): Pattern[] {
  const bytes =
    set === 0n ? [] : Array.from({ length: 256 }, (_, byte) => byte).filter((byte) => hasByte(set, byte));
  return bytes.map((byte) => parsePattern(`%${byte.toString(16).padStart(2, '0')}`));
}

/** Returns the entries for a server name, which is in lower case. */
export function denialsOfName(denials: Denials | undefined, name: string): Denials {
  return (denials ?? []).filter(
    ({ match }) => name !== '' && selectsName(match.name, name.replace(/\.$/, '')),
  );
}

/** Returns the first entry that denies a request. */
export function findDenial(denials: Denials | undefined, request: HttpRequest): Denials[number] | undefined {
  const host = request.host.replace(/:\d*$/, '');
  const isAtPath = ({ method, path, body }: DeniedName): boolean =>
    (method === undefined || mayHaveMethod(request, method)) &&
    (path === undefined || mayHavePath(request, path)) &&
    (body === undefined || mayDo(request, body));
  return denials?.find(
    ({ match }) =>
      (match.anyHost ?? compileAutomaton(parsePattern(hostPattern(match.name), true))(host)) &&
      (isAtPath(match) || (match.body !== undefined && mayDoElsewhere(request, match.body))),
  );
}

/**
 * Whether a request to any path may perform a denied operation. A server can take a tool's call at several paths, such
 * as `/mcp` and `/messages/`. It can have other APIs too, so unlike in `mayDo`, a body of another kind does not match.
 * What the checker never reads does: a WebSocket, a stream, the body of a GET, and GraphQL in the URL.
 */
function mayDoElsewhere(request: HttpRequest, denied: Operations): boolean {
  if (!SERVER_WIDE.includes(denied.kind)) return false;
  const { method, path, headers, body } = request;
  if (denied.kind === 'graphql' && startsWith(path, SPELLED.graphqlParameter)) return true;
  const isStream = headers.some(
    ([name, value]) =>
      name.toLowerCase() === 'content-type' && STREAM_TYPES.some((type) => value.startsWith(type)),
  );
  if (isStream || ['GET', 'HEAD', 'CONNECT'].includes(method)) return method === 'POST' || hasBody(request);
  if (body === undefined || ('kind' in body && body.kind !== denied.kind)) return false;
  return (denied.kind === 'graphql' && path.includes('?')) || mayHaveOperation(denied, body);
}

/**
 * Whether a request may perform a denied operation at the entry's path. Operations need POST, so any other request
 * matches if it has a body. So does a request with a query, which could hold operations too, except with MCP. A POST
 * whose body is not known, as in a trace, does not match.
 */
function mayDo(request: HttpRequest, denied: Operations): boolean {
  const { method, path, body } = request;
  if (path.includes('?') && denied.kind !== 'mcp') return true;
  return method === 'POST' ? body !== undefined && mayHaveOperation(denied, body) : hasBody(request);
}

function startsWith(text: string, pattern: string): boolean {
  return new RegExp(`^(?:${pattern})`, 'i').test(text);
}

function hasHeader({ headers }: HttpRequest, pattern: string): boolean {
  return headers.some(([name]) => startsWith(name, `${pattern}$`));
}

/**
 * Whether a server may take the request for one of these methods. A header, a query parameter or a form field `_method` can
 * override the real method, so a request that could have one matches too.
 */
function mayHaveMethod(request: HttpRequest, methods: string): boolean {
  const types = request.headers.filter(([name]) => name.toLowerCase() === 'content-type');
  const isForm = types.length !== 1 || types.some(([, value]) => startsWith(value, `${SPELLED.formType}|$`));
  return (
    startsWith(request.method, `(?:${deniedMethods(methods)})$`) ||
    hasHeader(request, SPELLED.methodHeader) ||
    startsWith(request.path, SPELLED.methodParameter) ||
    (request.method.toUpperCase() === 'POST' && isForm)
  );
}

function mayHavePath(request: HttpRequest, path: string): boolean {
  return (
    hasHeader(request, SPELLED.pathHeader) ||
    startsWith(`${request.path}\n`, SPELLED.anyPath) ||
    compileAutomaton(deniedPaths(path, true))(request.path.replace(/\?.*/s, '').toLowerCase())
  );
}
