/**
 * Detects the ways of writing a URL path that servers read differently from its literal text, such as `..`, `//` or
 * `%2F`. With them a client could pass an HTTP rule for one path and reach another, so target.ts and wildcards.ts
 * choose for each rule which of them to refuse.
 *
 * A "spelling" is the detector for one such form: a regular expression that is searched for in the path. The agent and
 * both proxies (HAProxy and Envoy) use the same expressions, so these have only the syntax that JavaScript, PCRE and
 * RE2 have in common.
 */

export interface Spelling {
  /** Returns a regular expression for a part of a path. `end` matches where the path ends. */
  regex(end: string): string;
}

const HEX = String.raw`\da-fA-F`;
const DOT = String.raw`(?:\.|%2[eE])`;
const SLASH = String.raw`(?:[/\\]|%2[fF]|%5[cC])`;
const SEMICOLON = '(?:;|%3[bB])';
const SEPARATOR = String.raw`(?:[/\\;]|%(?:2[fF]|5[cC]|3[bB]))`;
/** A reverse proxy may decode a path, and its server once more. */
const ANY_DOT = String.raw`(?:\.|%(?:25)?2[eE])`;
const ANY_SEPARATOR = String.raw`(?:[/\\;]|%(?:25)?(?:2[fF]|5[cC]|3[bB]))`;

export const SPELLINGS = {
  /** `%00`, or a `%` without two hex digits. */
  badEscape: { regex: (end) => `%(?:00|[${HEX}]?(?:[^${HEX}]|${end}))` },
  /** The segment `..`. */
  parent: { regex: (end) => `${ANY_SEPARATOR}${ANY_DOT}{2}(?:${ANY_SEPARATOR}|${end})` },
  /** The segment `.`. */
  dot: { regex: (end) => `${SEPARATOR}${DOT}(?:${SEPARATOR}|${end})` },
  /** Two slashes in a row, or a segment that has only `;parameters`. */
  emptySegment: { regex: () => `${SLASH}(?:${SLASH}|${SEMICOLON})` },
  /** The path ends with `//`, `/.` or `/./`, or has one of these before `;parameters`. A single final slash is fine. */
  emptyEnd: { regex: (end) => `${SLASH}(?:${DOT}|${DOT}?${SLASH})(?:${SEMICOLON}|${end})` },
  /** A segment starts with an encoded semicolon. */
  onlyParameter: { regex: () => `${SLASH}%3[bB]` },
  encodedSemicolon: { regex: () => '%3[bB]' },
  encodedSlash: { regex: () => String.raw`(?:%2[fF]|%5[cC]|\\)` },
} satisfies Record<string, Spelling>;

/** Returns the spelling for the escapes of these characters. */
export function escapedSpelling(characters: readonly string[]): Spelling {
  const codes = characters.map((character) =>
    Buffer.from(character)
      .toString('hex')
      .replaceAll(/[a-f]/g, (digit) => `[${digit}${digit.toUpperCase()}]`),
  );
  return { regex: () => `%(?:${codes.join('|')})` };
}

const compiled = new WeakMap<Spelling, RegExp>();

/** Whether the path of a target has the spelling. Its query does not count. */
export function hasSpelling(target: string, spelling: Spelling): boolean {
  const regex = compiled.get(spelling) ?? new RegExp(spelling.regex('$'));
  compiled.set(spelling, regex);
  return regex.test(target.split('?', 1)[0] ?? '');
}
