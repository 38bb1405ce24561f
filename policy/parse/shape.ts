/**
 * Checks the keys of an object in a policy file. An unknown key is an error with a "did you mean" hint, because
 * ignoring a misspelt `toPorts` would allow more than the user intended. The format is Cilium's, so keys that only
 * Cilium supports get an error that says so.
 */
import type { Field } from './field.ts';
import { suggest } from '../nearest-name.ts';

/** The allowed fields of an object, and fields of Cilium that weir does not support. */
export interface Shape<Name extends string> {
  known: readonly Name[];
  /** Field name in lower case, and the start of the error message, such as "listeners are". */
  unsupported?: Readonly<Record<string, string>>;
}

/** Returns the fields of an object by name. Names are case-insensitive, as in Cilium. Rejects unknown fields. */
export function members<Name extends string>(field: Field, shape: Shape<Name>): Partial<Record<Name, Field>> {
  const found: Partial<Record<Name, Field>> = {};
  for (const [key, value] of field.entries()) {
    const name = findKnownName(key, shape.known);
    if (name === undefined) return reject(key, value, shape);
    if (found[name] !== undefined) value.fail(`is a duplicate of ${name}`, 'remove one of them');
    found[name] = value;
  }
  return found;
}

/** Returns the known name for a key. It compares the exact name first, because most files use the documented case. */
function findKnownName<Name extends string>(key: string, known: readonly Name[]): Name | undefined {
  const lower = key.toLowerCase();
  return known.find((name) => name === key) ?? known.find((name) => name.toLowerCase() === lower);
}

function reject(key: string, value: Field, shape: Shape<string>): never {
  const unsupported = new Map(Object.entries(shape.unsupported ?? {})).get(key.toLowerCase());
  if (unsupported !== undefined) return value.fail(`${unsupported} not supported yet`, 'remove the rule');
  return value.fail('is an unknown field', suggest(key, shape.known));
}
