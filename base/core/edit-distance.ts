/**
 * Returns the Levenshtein distance: how many characters must be inserted, deleted or replaced to turn `a` into `b`.
 * weir uses it to detect misspelt labels, and to suggest the name that a user has probably meant.
 */
export function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, at) => at);
  for (let at = 0; at < a.length; at++) {
    const next = [at + 1];
    for (let to = 0; to < b.length; to++) {
      const replace = (row[to] ?? 0) + (b[to] === a[at] ? 0 : 1);
      next.push(Math.min(replace, (next[to] ?? 0) + 1, (row[to + 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
