/** Returns undefined if `read` throws. A process, and its files in /proc, may disappear at any time. */
export function unlessGone<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
