/**
 * Keeps HAProxy fast when users have many rules on requests. HAProxy matches a text that describes the request, the
 * "key", against the PCRE patterns of a map, one line after the other. A line for each alternative of a rule, such as
 * `GET /public/.*`, would be slow. So each alternative becomes a "branch", a piece of a pattern (branch.ts), and this
 * file joins many branches into one pattern, as a prefix tree.
 *
 * The log must still name the rule that matched. A pattern cannot return a number, but it can capture text. So every
 * key contains `OFFSET_LINE`, a line of 100 times `x`, and each branch captures as many of these characters as its
 * rule's number is above that of the pattern's first rule.
 *
 * For example, in a pattern for the rules 2 and 4, the branch of rule 2 ends with `(x{0})`, and that of rule 4 with
 * `(x{2})`. HAProxy appends the capture to the line's result, which ends with the first rule's number. A logged result
 * that ends with `2xx` thus means rule 2 + 2 = 4, which records.ts computes.
 */

export interface Branch {
  rule: number;
  /**
   * The patterns for the part of the key before `OFFSET_LINE`. Each matches one byte, is an assertion, or ends with a
   * line.
   */
  tokens: string[];
  /** Assertions about the lines after `OFFSET_LINE`, which are the headers. */
  conditions: string;
}

const BYTE = /^(?:[A-Za-z\d]|\\x[\da-f]{2})$/;
export const OFFSET_LINE = 'x'.repeat(100);
/** PCRE nests at most 250 groups. */
const MAX_BRANCHES = 100;
const MAX_DEPTH = 130;
/** Both PCRE's code for a pattern and HAProxy's buffer for a line have 64 KB. */
const MAX_SIZE = 60_000;
/** Splits a pattern for `branchSize`: a class, an escape, a bracket of a group with its counts, a count, or a character. */
const PART = /\[(?:\\.|[^\]])+\]|\\x..|\\.|\(|\)(?:\{(\d+),(\d*)\})?|\{[\d,]+\}|./g;

export interface Combined {
  pattern: string;
  firstRule: number;
  lastRule: number;
  /** The number of branches in the pattern. */
  count: number;
}

/**
 * Joins branches, keeping their precedence: the first that matches wins. Those too large for PCRE are returned
 * separately.
 */
export function combine(branches: readonly Branch[]): { patterns: Combined[]; tooLarge: Branch[] } {
  const groups: { firstRule: number; size: number; members: Branch[] }[] = [];
  const tooLarge: Branch[] = [];
  for (const branch of branches) {
    const size = branchSize(branch);
    const last = groups.at(-1);
    if (size > MAX_SIZE) tooLarge.push(branch);
    else if (last !== undefined && last.size + size <= MAX_SIZE && hasRoom(last.members, branch)) {
      last.members.push(branch);
      last.size += size;
    } else groups.push({ firstRule: branch.rule, size, members: [branch] });
  }
  const patterns = groups.map(({ firstRule, members }) => ({
    pattern: tree(members, 0, firstRule),
    firstRule,
    lastRule: Math.max(...members.map(({ rule }) => rule)),
    count: members.length,
  }));
  return { patterns, tooLarge };
}

export function isTooLarge(branch: Branch): boolean {
  return branchSize(branch) > MAX_SIZE;
}

/**
 * Returns whether a branch can join the pattern of `members`. `OFFSET_LINE` must be long enough to express its rule.
 */
function hasRoom(members: readonly Branch[], { rule }: Branch): boolean {
  const offset = rule - (members[0]?.rule ?? rule);
  return members.length < MAX_BRANCHES && offset >= 0 && offset <= OFFSET_LINE.length;
}

/** Returns the pattern for the tokens from `depth` on, as a prefix tree: tokens that branches share are written once. */
function tree(branches: readonly Branch[], depth: number, firstRule: number): string {
  const choices = groupBranches(branches, depth).map(({ token, members }) =>
    token === undefined
      ? members.map(({ rule, conditions }) => `${conditions}(x{${rule - firstRule}})`).join('|')
      : token + tree(members, depth + 1, firstRule),
  );
  const isSingle =
    choices.length === 1 && (branches.length === 1 || branches[0]?.tokens[depth] !== undefined);
  // `(?|…)` gives the capture groups of all alternatives the same number.
  return isSingle ? choices.join('') : `(?|${choices.join('|')})`;
}

/**
 * Groups branches by their token at `depth`. A branch may move before others only if they cannot match the same
 * request, which is certain if all of them continue with different bytes.
 */
function groupBranches(branches: readonly Branch[], depth: number): { token?: string; members: Branch[] }[] {
  const groups: ReturnType<typeof groupBranches> = [];
  for (const branch of branches) {
    const token = branch.tokens[depth];
    const isByte = BYTE.test(token ?? '');
    const found = groups.findLast(
      (group) => group.token === token || !isByte || !BYTE.test(group.token ?? ''),
    );
    if (found !== undefined && found.token === token) found.members.push(branch);
    else groups.push({ ...(token !== undefined && { token }), members: [branch] });
  }
  return groups;
}

/**
 * Returns an upper limit for the bytes that a branch adds to a pattern: to its text, or to the code that PCRE compiles
 * from it, whichever is larger.
 */
function branchSize({ tokens, conditions }: Branch): number {
  const text = tokens.join('') + conditions;
  if (text.length > MAX_SIZE) return Infinity;
  const enclosingSizes: number[] = [];
  let size = 40;
  for (const [part, min = '1', max = '1'] of text.matchAll(PART)) {
    if (part === '(') {
      if (enclosingSizes.push(size) > MAX_DEPTH) return Infinity;
      size = 14;
    } else if (part.startsWith(')')) {
      // PCRE copies a group for each counted repeat.
      size = (enclosingSizes.pop() ?? 0) + size * Math.max(1, Number(max === '' ? min : max));
    } else if (part.startsWith('[')) size += 33;
    else size += part.startsWith('{') ? 6 : 2;
  }
  return Math.max(size, text.length + 40);
}
