/** Selects items by label. */

const withoutValue = (label: string): string => label.split('=', 1)[0]!;

/** Returns all forms in which a user can write a label, for example "container:id=app1", "id=app1" and "id". */
function spellings(label: string): string[] {
  const bare = label.slice(label.indexOf(':') + 1);
  return [label, bare, withoutValue(label), withoutValue(bare)];
}

/** Returns the items that have all given labels. A given label can omit its source or its value. */
export function withLabels<T>(items: T[], labelsOf: (item: T) => string[], wanted: string[]): T[] {
  return items.filter((item) => {
    const known = new Set(labelsOf(item).flatMap(spellings));
    return wanted.every((label) => known.has(label));
  });
}
