/**
 * Joins branches into few patterns. HAProxy tries the lines of a map in turn, so a line for each clause would be slow.
 *
 * A pattern cannot return a number, but it can capture text. So the key contains a ruler, and each branch captures as
 * much of it as its rule is after the first rule of the pattern.
 */

export interface Branch {
  rule: number;
  /** Patterns up to the ruler. Each is a single byte, an assertion, or ends with a line. */
  tokens: string[];
  /** Assertions about the lines after the ruler. */
  conditions: string;
}

const BYTE = /^(?:[A-Za-z\d]|\\x[\da-f]{2})$/;
export const RULER = 'x'.repeat(100);
/** PCRE nests at most 250 groups. */
const MAX_BRANCHES = 100;
const MAX_DEPTH = 130;
/** Both PCRE's code for a pattern and HAProxy's buffer for a line have 64 KB. */
const MAX_SIZE = 60_000;
const PART = /\[(?:\\.|[^\]])+\]|\\x..|\\.|\(|\)(?:\{(\d+),(\d*)\})?|\{[\d,]+\}|./g;

export interface Combined {
  pattern: string;
  firstRule: number;
  lastRule: number;
  count: number;
}

/** The first branch that matches stays the first. Branches that are too large for PCRE are returned separately. */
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

function hasRoom(members: readonly Branch[], { rule }: Branch): boolean {
  const offset = rule - (members[0]?.rule ?? rule);
  return members.length < MAX_BRANCHES && offset >= 0 && offset <= RULER.length;
}

/** Writes the tokens from `depth` on, and those that branches have in common only once. */
function tree(branches: readonly Branch[], depth: number, firstRule: number): string {
  const choices = groupBranches(branches, depth).map(({ token, members }) =>
    token === undefined
      ? members.map(({ rule, conditions }) => `${conditions}(x{${rule - firstRule}})`).join('|')
      : token + tree(members, depth + 1, firstRule),
  );
  const isSingle =
    choices.length === 1 && (branches.length === 1 || branches[0]?.tokens[depth] !== undefined);
  return isSingle ? choices.join('') : `(?|${choices.join('|')})`;
}

/** A branch may move before others only if they cannot match the same request: if all continue with different bytes. */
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

/** Returns an upper limit for the bytes that a branch adds to the text of a pattern and to its code. */
function branchSize({ tokens, conditions }: Branch): number {
  const text = tokens.join('') + conditions;
  if (text.length > MAX_SIZE) return Infinity;
  const outer: number[] = [];
  let size = 40;
  for (const [part, min = '1', max = '1'] of text.matchAll(PART)) {
    if (part === '(') {
      if (outer.push(size) > MAX_DEPTH) return Infinity;
      size = 14;
    } else if (part.startsWith(')')) {
      // PCRE copies a group for each counted repeat
      size = (outer.pop() ?? 0) + size * Math.max(1, Number(max === '' ? min : max));
    } else if (part.startsWith('[')) size += 33;
    else size += part.startsWith('{') ? 6 : 2;
  }
  return Math.max(size, text.length + 40);
}
