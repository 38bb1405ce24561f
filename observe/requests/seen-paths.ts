/**
 * Generalizes the paths of observed HTTP requests into a bounded set of regular expressions that match all of them.
 * `weir policy suggest` writes these patterns into the rules that it suggests.
 *
 * A suggested rule with every exact path would be endless, and would refuse the next ID. A pattern for everything would
 * restrict nothing. So paths are widened only where necessary, in three steps. Segments that look like IDs (numbers,
 * UUIDs, long hex strings) become a pattern at once. A folder with more than 16 different names gets a wildcard for one
 * segment. With more than 100 patterns in all, the fullest folder gets a wildcard for everything below it.
 *
 * For example, `/users/17` and `/users/42` are both stored as `/users/[0-9]+`. `/files/a` and `/files/b` stay separate,
 * until the 17th name in that folder turns them all into `/files/[^/?]+`.
 */

/** More names than this in one folder become a pattern for any name. */
const MAX_SIBLINGS = 16;
/** The limit of patterns. Beyond it, the fullest folder becomes a pattern for everything below it. */
const MAX_PATTERNS = 100;
/** A subfolder with at least this many patterns is widened instead of its parent. */
const FULL_FOLDER = 8;
/** Matches one segment that is not empty. */
export const ANY = '[^/?]+';
/** Matches the rest of a path. */
export const REST = '.*';
/** These limits keep a pattern within the size that a rule may have. */
const MAX_SEGMENTS = 12;
const MAX_SEGMENT = 80;
/** The text that has replaced a secret or a token in a recorded path. It becomes a wildcard. */
const HIDDEN = '[secret]';
const IDS: readonly [RegExp, string][] = [
  [/^\d+$/, '[0-9]+'],
  [/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i, '[-0-9a-fA-F]{36}'],
  [/^[\da-f]{16,}$/i, '[0-9a-fA-F]{16,}'],
];

/** One pattern, split at its slashes. `hasQuery` is set if one of its requests had a query string. */
export interface Entry {
  segments: string[];
  hasQuery: boolean;
  lastSeen: number;
}

/** Groups entries by their segment at a depth. Leaves out shorter ones. */
function groupChildren(entries: readonly Entry[], depth: number): Map<string, Entry[]> {
  const children = new Map<string, Entry[]>();
  for (const entry of entries) {
    const name = entry.segments[depth];
    if (name !== undefined) (children.get(name) ?? children.set(name, []).get(name)!).push(entry);
  }
  return children;
}

/** Whether `ANY` can replace this segment's pattern and still match its requests. */
function fitsAny(name: string): boolean {
  return name !== '' && name !== REST && !needsSpelling(name);
}

/** Widens the segments in place where the same folder has been widened before. */
function applyEarlierWidening(segments: string[], entries: readonly Entry[]): void {
  let samePrefix = entries;
  for (let depth = 0; depth < segments.length && samePrefix.length > 0; depth++) {
    const has = (name: string): boolean => samePrefix.some((each) => each.segments[depth] === name);
    if (has(REST)) return void segments.splice(depth, Infinity, REST);
    if (fitsAny(segments[depth] ?? '') && has(ANY)) segments[depth] = ANY;
    samePrefix = samePrefix.filter((each) => each.segments[depth] === segments[depth]);
  }
}

/** Widens the entries in place in each folder that has too many names. */
function widenSiblings(entries: readonly Entry[], depth: number): void {
  const children = groupChildren(entries, depth);
  const isWide = children.size > MAX_SIBLINGS;
  if (isWide)
    for (const [name, below] of children)
      if (fitsAny(name)) for (const { segments } of below) segments[depth] = ANY;
  for (const below of (isWide ? groupChildren(entries, depth) : children).values())
    if (below.length > MAX_SIBLINGS) widenSiblings(below, depth + 1);
}

/** Widens the entries in place in the deepest folder that has many. */
function widenFolder(entries: readonly Entry[], depth: number): void {
  const [fullest = []] = [...groupChildren(entries, depth).values()].toSorted((a, b) => b.length - a.length);
  if (depth < 2 || fullest.length >= FULL_FOLDER) return widenFolder(fullest, depth + 1);
  for (const { segments } of entries) if (segments.length > depth) segments.splice(depth, Infinity, REST);
}

export class SeenPaths {
  readonly #entries = new Map<string, Entry>();

  get size(): number {
    return this.#entries.size;
  }

  add(path: string, now: number): void {
    const [beforeQuery = ''] = path.split('?', 1);
    this.restore({ segments: segmentPatterns(beforeQuery), hasQuery: beforeQuery !== path, lastSeen: now });
  }

  entries(): Entry[] {
    return [...this.#entries.values()];
  }

  /** Adds an entry. The set keeps the object and may modify it. */
  restore(entry: Entry): void {
    if (!this.#entries.has(entry.segments.join('/'))) applyEarlierWidening(entry.segments, this.entries());
    const isNew = this.#merge(entry);
    if (!isNew) return;
    if (this.size > MAX_SIBLINGS) this.#widen(widenSiblings);
    if (this.size > MAX_PATTERNS) this.#widen(widenFolder);
  }

  /** Returns the patterns of the paths that were added since a time. */
  since(time: number): string[] {
    return [...this.#entries]
      .filter(([, { lastSeen }]) => lastSeen >= time)
      .map(([pattern, { segments, hasQuery }]) =>
        hasQuery && segments.at(-1) !== REST ? `${pattern}(\\?.*)?` : pattern,
      );
  }

  /** Adds an entry or merges it with an equal one, and returns whether its pattern is new. */
  #merge(entry: Entry): boolean {
    const pattern = entry.segments.join('/');
    const known = this.#entries.get(pattern);
    this.#entries.set(pattern, entry);
    entry.hasQuery ||= known?.hasQuery ?? false;
    entry.lastSeen = Math.max(entry.lastSeen, known?.lastSeen ?? 0);
    return known === undefined;
  }

  #widen(widen: (entries: readonly Entry[], depth: number) => void): void {
    const entries = this.entries();
    widen(entries, 0);
    this.#entries.clear();
    for (const entry of entries) this.#merge(entry);
  }
}

// Writes the segments of a path as patterns. IDs become patterns that match other IDs of their kind.

/** Escapes a text for a pattern. Characters with a meaning in labels, Compose files or shells are written as `\xHH`. */
function escape(text: string): string {
  return text.replace(/[^!-~]+|[^-\w~%@:=&]/g, (sign) => {
    if (/[^!-~]/.test(sign)) return '[^!-~]+';
    return '.+*()[]{}|^\\'.includes(sign) ? `\\${sign}` : `\\x${sign.charCodeAt(0).toString(16)}`;
  });
}

/**
 * Whether a segment must be written out literally, because a wildcard such as `ANY` would not match it in a rule: it
 * has an encoded slash or a backslash, or starts with a semicolon.
 */
export function needsSpelling(pattern: string): boolean {
  return /%2f|%5c|\\\\|^(\\x3b|%3b)/i.test(pattern);
}

/**
 * Returns the pattern for one segment. A segment that is too long becomes a wildcard with a minimum length. If the path
 * has a semicolon, the wildcard has no length, because in a rule a counted wildcard matches no such path.
 */
function segmentPattern(segment: string, hasSemicolon: boolean): string {
  // A dot segment matches no pattern other than a final `.*`.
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
