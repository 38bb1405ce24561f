/**
 * The labels and options of a Compose file, as Docker would get them. Compose resolves variables and other files. Its
 * output has no lines, so each pair also has its place in the file.
 */
import { resolve } from 'node:path';
import type { Io } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import type { Field } from '../../policy/index.ts';
import { ComposeFailed, resolveFile, valueAt } from '../adopt/index.ts';

/** What Compose has printed, and the variables that it has missed; or why it has printed nothing. */
export interface Resolved {
  content?: unknown;
  unset?: string[];
  failure?: string;
}

/** A value as the file has it, and as Compose has printed it. Either may be missing. */
export interface Place {
  field: Field | undefined;
  printed: unknown;
}

export interface Pair {
  key: string;
  /** Undefined if it has a variable that is not known. */
  value: string | undefined;
  /** Its place in the file; undefined if it comes from another one. */
  field?: Field;
}

/** Asks Compose only if the file has something to resolve, so most files need no Compose. */
export async function resolveWithCompose(
  { text, name }: api.PolicySource,
  env: Io['env'],
): Promise<Resolved> {
  if (!/\$|\b(include|extends|label_file)\b/.test(text)) return {};
  if (name === 'stdin') return { failure: 'Compose needs a file, not standard input' };
  try {
    return await resolveFile(resolve(name), env);
  } catch (error) {
    if (!(error instanceof ComposeFailed)) throw error;
    return { failure: error.message };
  }
}

export function placeAt({ field, printed }: Place, ...path: string[]): Place {
  return {
    field: path.reduce((parent, name) => parent?.children().find(([key]) => key === name)?.[1], field),
    printed: valueAt(printed, path),
  };
}

/** Returns a single value as text; empty if there is none. */
export const textAt = ({ field, printed }: Place): string => String(printed ?? field?.scalarText() ?? '');

/** Returns the entries of a mapping: those of the file, and those that Compose has taken from other files. */
export function entriesAt({ field, printed }: Place): [name: string, Place][] {
  const written = new Map(field?.children());
  const names = new Set([...written.keys(), ...Object.keys(printed ?? {})]);
  return [...names].map((name) => [name, { field: written.get(name), printed: valueAt(printed, [name]) }]);
}

/** Compose writes a dollar sign twice, in files and in its output. */
const literal = (text: unknown): string => String(text ?? '').replaceAll('$$', '$');

/** Returns the pairs of a mapping, or of a list of `KEY=VALUE`. */
export function readPairs({ field: parent, printed }: Place, { unset = [] }: Resolved): Pair[] {
  const valueOf = (key: string, text: string): string | undefined => {
    if (!text.replaceAll('$$', '').includes('$')) return literal(text);
    const value = valueAt(printed, [key]);
    return value === undefined || unset.some((name) => text.includes(name)) ? undefined : literal(value);
  };
  const written = (parent === undefined || parent.isReset() ? [] : parent.children())
    .filter(([, field]) => !field.isReset())
    .map(([name, field]): Pair => {
      const text = field.scalarText() ?? '';
      const [key = '', ...rest] = parent?.isList() ? text.split('=') : [name, text];
      return { key, value: valueOf(key, rest.join('=')), field };
    });
  const others = Object.entries(printed ?? {})
    .filter(([key]) => !written.some((pair) => pair.key === key))
    .map(([key, value]): Pair => ({ key, value: literal(value) }));
  return [...written, ...others];
}
