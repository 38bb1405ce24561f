/**
 * Checks the keys and encodes the values that callers write to weir's key-value store. Both implementations, the files
 * of a single host and etcd, use it, so that they refuse the same mistakes: an empty key, a value that is not JSON, and
 * a key that occurs twice in one transaction.
 */
import { BugError } from '../core/index.ts';
import type { Operation } from './store.ts';

export function checkedKey(key: string): string {
  if (key === '') throw new BugError('write an empty key');
  return key;
}

export function encodeValue(key: string, value: unknown): string {
  const json = JSON.stringify(value) as string | undefined;
  if (json === undefined) throw new BugError(`write ${key}: the value is not JSON`);
  return json;
}

/** A key with its new value as JSON, or undefined to delete it. */
export type EncodedOperation = readonly [key: string, json: string | undefined];

/** Encodes the operations of one call. Each key may occur once. */
export function encodeOperations(operations: readonly Operation[]): EncodedOperation[] {
  const encoded = operations.map((operation): EncodedOperation => {
    if ('delete' in operation) return [checkedKey(operation.delete), undefined];
    return [checkedKey(operation.put), encodeValue(operation.put, operation.value)];
  });
  if (new Set(encoded.map(([key]) => key)).size < encoded.length)
    throw new BugError('apply operations that name a key twice');
  return encoded;
}
