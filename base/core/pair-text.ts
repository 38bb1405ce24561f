/**
 * Builds keys of two strings, such as a client's and a server's address, for a `Map` that is read for each packet.
 * Joining the strings each time is slow: V8 copies and hashes a new string before a map can find it. That takes several
 * times as long as finding the string that was joined earlier, so this file caches the joined strings.
 */

/** The number of joined texts that are cached. When it is reached, the cache starts empty again. */
export const MAX_PAIRS = 4_096;

let joinedTexts = new Map<string, Map<string, string>>();
let count = 0;

/** Returns both texts with a space between them. `first` should be the text with fewer different values. */
export function pairText(first: string, second: string): string {
  return joinedTexts.get(first)?.get(second) ?? add(first, second);
}

function add(first: string, second: string): string {
  if (count === MAX_PAIRS) [joinedTexts, count] = [new Map(), 0];
  const text = `${first} ${second}`;
  joinedTexts.set(first, (joinedTexts.get(first) ?? new Map<string, string>()).set(second, text));
  count++;
  return text;
}
