/**
 * Finds the name that a user probably meant by a misspelt one, for the "did you mean" hints in policy errors and
 * warnings. A name is similar if it needs at most two edits, or one for every three characters of a longer text.
 */
import { editDistance } from '../base/core/index.ts';

/** Returns the most similar name, ignoring case, or undefined if no name is similar to `text`. */
export function nearestName(text: string, names: Iterable<string>): string | undefined {
  if (text.length > 64) return undefined;
  let best: string | undefined;
  let editsToBeat = Math.max(2, Math.floor(text.length / 3)) + 1;
  for (const name of names) {
    if (Math.abs(name.length - text.length) >= editsToBeat) continue;
    const edits = editDistance(text.toLowerCase(), name.toLowerCase());
    if (edits < Math.min(editsToBeat, text.length)) [best, editsToBeat] = [name, edits];
  }
  return best;
}

/** Returns a hint for an unknown name: the most similar name, or the list of all names. */
export function suggest(text: string, names: readonly string[]): string {
  const near = nearestName(text, names);
  return near === undefined ? `use one of ${names.join(', ')}` : `did you mean ${JSON.stringify(near)}?`;
}
