/** Uses a `Map` as a cache of limited size, because the page may stay open for any time. */

/** Sets a key as the newest one. If there are too many, it removes the oldest and returns its value. */
export function keep<T>(map: Map<string, T>, key: string, value: T, limit: number): T | undefined {
  map.delete(key);
  map.set(key, value);
  if (map.size <= limit) return undefined;
  const [oldest, removed] = map.entries().next().value!;
  map.delete(oldest);
  return removed;
}
