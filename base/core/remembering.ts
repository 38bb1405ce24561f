/** Memoizes `compute` by its key. Errors are not cached. The cache is cleared when it has `limit` results. */
export function remembering<K, V extends object | string | boolean>(
  compute: (key: K) => V,
  limit = Infinity,
): (key: K) => V {
  const known = new Map<K, V>();
  return (key) => {
    let result = known.get(key);
    if (result !== undefined) return result;
    if (known.size >= limit) known.clear();
    known.set(key, (result = compute(key)));
    return result;
  };
}

/** Sets an entry as the latest one, and removes the oldest if there are too many. */
export function setLatest<Value>(map: Map<string, Value>, key: string, value: Value, limit: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > limit) map.delete(map.keys().next().value!);
}
