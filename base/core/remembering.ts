/** Returns a function that calls `compute` once for each key, unless it throws. With `limit` results, it forgets all. */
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
