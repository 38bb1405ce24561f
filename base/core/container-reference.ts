/**
 * Finds the container that a text means, in Docker's order: a whole ID, then a name, then the start of an ID. A name
 * may have the leading slash with which Docker shows it.
 */

export interface ContainerIdentifiers {
  /** Empty if it is not known. */
  id: string;
  name: string;
}

/** The fewest digits that count as the start of an ID. Fewer could be the name of a container that has ended, as `db`. */
const MIN_DIGITS = 4;

export function isStartOfId(text: string, id: string, minDigits = MIN_DIGITS): boolean {
  return text.length >= minDigits && id.startsWith(text);
}

/** Returns the items whose container the text means. These can be several containers if it is the start of an ID. */
export function selectByContainer<T>(
  items: readonly T[],
  text: string,
  containerOf: (item: T) => ContainerIdentifiers,
  minDigits = MIN_DIGITS,
): T[] {
  const wanted = text.replace(/^\//, '');
  if (wanted === '') return [];
  const tests: ((container: ContainerIdentifiers) => boolean)[] = [
    ({ id }) => id === text,
    ({ name }) => name === wanted,
    ({ id }) => isStartOfId(text, id, minDigits),
  ];
  for (const matches of tests) {
    const found = items.filter((item) => matches(containerOf(item)));
    if (found.length > 0) return found;
  }
  return [];
}

/** Returns the container that the text means; undefined if there is none, or if several IDs start with it. */
export function findContainer<T extends ContainerIdentifiers>(
  all: readonly T[],
  text: string,
  minDigits = MIN_DIGITS,
): T | undefined {
  const found = selectByContainer(all, text, (each) => each, minDigits);
  // Containers of several hosts can have one name.
  return found.every(({ id, name }) => name === found[0]!.name || id === found[0]!.id) ? found[0] : undefined;
}

/** Returns the reference in a namespace mode such as `container:web`; undefined for any other mode. */
export function ownerReference(mode: string): string | undefined {
  return /^container:\/?(.+)/.exec(mode)?.[1];
}

/** Returns the container that such a reference means. Docker accepts any start of an ID there. */
export function findOwner<T extends ContainerIdentifiers>(
  all: readonly T[],
  reference: string,
): T | undefined {
  return findContainer(all, reference, 1);
}
