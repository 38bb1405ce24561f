/** Writes the segments of a path as patterns. IDs become patterns that match other IDs of their kind. */

/** Matches one segment that is not empty. */
export const ANY = '[^/?]+';
/** Matches the rest of a path. */
export const REST = '.*';

/** These limits keep a pattern within the size that a rule may have. */
const MAX_SEGMENTS = 12;
const MAX_SEGMENT = 80;

/** Stands for a secret or a token in records. */
const HIDDEN = '[secret]';

const IDS: readonly [RegExp, string][] = [
  [/^\d+$/, '[0-9]+'],
  [/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i, '[-0-9a-fA-F]{36}'],
  [/^[\da-f]{16,}$/i, '[0-9a-fA-F]{16,}'],
];

/** Signs with a meaning in labels, Compose files or shells are written as `\xHH`. */
function escape(text: string): string {
  return text.replace(/[^!-~]+|[^-\w~%@:=&]/g, (sign) => {
    if (/[^!-~]/.test(sign)) return '[^!-~]+';
    return '.+*()[]{}|^\\'.includes(sign) ? `\\${sign}` : `\\x${sign.charCodeAt(0).toString(16)}`;
  });
}

/** Whether `ANY` would not match a segment with this pattern: it has an encoded slash, or starts with a semicolon. */
export function needsSpelling(pattern: string): boolean {
  return /%2f|%5c|\\\\|^(\\x3b|%3b)/i.test(pattern);
}

/** A wildcard with a count would match no path with a semicolon. */
function segmentPattern(segment: string, hasSemicolon: boolean): string {
  // no other pattern matches it
  if (/(^|[;\\]|%(2f|5c|3b))(\.|%2e)($|[;\\]|%(2f|5c|3b))/i.test(segment)) return REST;
  const pattern = IDS.find(([id]) => id.test(segment))?.[1] ?? segment.split(HIDDEN).map(escape).join(ANY);
  if (pattern.length <= MAX_SEGMENT) return pattern;
  if (needsSpelling(pattern)) return REST;
  return hasSemicolon ? ANY : `[^/?]{${Math.min(segment.length, MAX_SEGMENT)},}`;
}

/** Returns the patterns between the slashes of a path without a query. The first one is empty if it starts with one. */
export function segmentPatterns(path: string): string[] {
  const segments = path.split('/', MAX_SEGMENTS + 1);
  const hasSemicolon = /;|%3b/i.test(path);
  const patterns = segments.map((segment, at) =>
    at === MAX_SEGMENTS ? REST : segmentPattern(segment, hasSemicolon),
  );
  return patterns.includes(REST) ? patterns.slice(0, patterns.indexOf(REST) + 1) : patterns;
}
