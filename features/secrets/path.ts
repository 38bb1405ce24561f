/**
 * Checks the path in a destination of `weir secret set --for`, such as `api.example.com/v1/.*`. weir's proxy adds the
 * secret only to requests whose path matches. The path is a regular expression, but users often write a glob (as in
 * `/v1/*`) or a URL template. Such a pattern would not match the intended requests, so this file refuses the common
 * mistakes with a hint.
 */
import { AMBIGUOUS_PATH, parseRequest } from '../../policy/index.ts';
import { invalidSecret } from './secret.ts';

const MAX_LENGTH = 1024;
const BELOW = 'write /v1/.* for all paths below /v1/';

/** Valid patterns that do not match what they seem to. */
const MISTAKES: [pattern: RegExp, message: string, hint: string][] = [
  [/^\/$/, 'is only a slash', 'leave it out for all paths, or write /() for only this one'],
  [/(?<!\\)[\w/]\*/, 'has a * without a dot', `it is a regular expression: ${BELOW}`],
  [/\{[a-z_]|\/:[a-z]/i, 'has a placeholder', 'write [^/]+ for one segment'],
  [/\\\?|\?[\w-]+=|#/, 'has a query or fragment', 'write only the path; any query may follow it'],
  [/[^!-~]/, 'is not in ASCII', 'write it as a client sends it, such as %C3%A9'],
  [
    new RegExp(String.raw`//|/(\\?\.){2}(/|$)|^(?![^]*\\)${AMBIGUOUS_PATH}`),
    'has // or .., and such a request gets no secret',
    'write the plain path',
  ],
];

/**
 * Returns the path if it is a valid pattern without a common mistake. Throws UserError SECRET_INVALID. `where` names
 * the entry in that error.
 */
export function parsePath(path: string, where: string): string {
  const [, message, hint = ''] = MISTAKES.find(([pattern]) => pattern.test(path)) ?? [];
  if (message !== undefined) throw invalidSecret(`the path of ${where} ${message}`, hint);
  if (isPathPattern(path)) return path;
  throw invalidSecret(`the path of ${where} is not a valid regular expression, or is too large`, BELOW);
}

export function isPathPattern(path: string): boolean {
  try {
    return path.length <= MAX_LENGTH && parseRequest(path).http !== undefined;
  } catch {
    return false; // The error is dropped, because its message quotes the text.
  }
}
