import { editDistance } from '../base/core/index.ts';

/** Returns the most similar name, ignoring case, or undefined if no name is similar to `text`. */
export function nearestName(text: string, names: Iterable<string>): string | undefined {
  if (text.length > 64) return undefined;
  let best: string | undefined;
  let least = Math.max(2, Math.floor(text.length / 3)) + 1;
  for (const name of names) {
    if (Math.abs(name.length - text.length) >= least) continue;
    const edits = editDistance(text.toLowerCase(), name.toLowerCase());
    if (edits < Math.min(least, text.length)) [best, least] = [name, edits];
  }
  return best;
}

/** Returns a hint for an unknown name: the most similar name, or the list of all names. */
export function suggest(text: string, names: readonly string[]): string {
  const near = nearestName(text, names);
  return near === undefined ? `use one of ${names.join(', ')}` : `did you mean ${JSON.stringify(near)}?`;
}
