/**
 * Converts what etcd's client library returns to the `Entry` of weir's key-value store, whose values are JSON. Reads
 * and watches share it.
 */
import type { IKeyValue } from 'etcd3';
import type { Entry } from '../store.ts';

/**
 * Converts a key and value of etcd, whose key has already lost the store's prefix, to an entry. The value is undefined if
 * it is not JSON.
 */
export function decodeEntry({ key, value, mod_revision: revision }: IKeyValue): Entry {
  return { key: key.toString(), value: parse(value.toString()), revision: Number(revision) };
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return undefined;
  }
}
