/**
 * Parses a compact notation for the fields of Kafka's messages. weir's Kafka proxy must read and write dozens of
 * message types, each in several versions. So each type is one line of this notation, from which decode.ts and
 * encode.ts get the `Layout` of a version.
 *
 * A field is `name:type@versions`; name and versions are optional.
 *
 * Types: `bool`, `i8`, `i16`, `i32`, `i64`, `uuid`, `string`, `bytes`, `i32s` (a list of `i32`), `[fields]` (a list of
 * structures) and `<field>` (a list of plain values, each treated as a structure with this field). With `?` after the
 * type, a missing value is written as null. Versions: `3`, `3+` or `3-7`.
 *
 * For example, `acks:i16 string@3+ topics:[topic]` is a number named `acks`, an unnamed string that exists from version
 * 3 on, and a list of structures that each have a topic's name. messages.ts describes all requests in this way.
 */

export type Scalar = 'bool' | 'i8' | 'i16' | 'i32' | 'i64' | 'uuid' | 'string' | 'bytes' | 'i32s';

export interface Field {
  name: string;
  type: Scalar | 'structures' | 'values';
  /** The fields of each item, if this is a list. */
  fields: Field[];
  isNullable: boolean;
}

/** A message in one version. Flexible versions have lengths of variable size, and tagged fields after each structure. */
export interface Layout {
  fields: Field[];
  isFlexible: boolean;
}

const ABBREVIATIONS: Record<string, string> = {
  throttle: 'i32',
  error: 'i16',
  topic: 'string',
  index: 'i32',
};
/** Matches one token. Its groups are the name, the type or bracket, `?`, the first version, `+`, and the last version. */
const TOKEN = /(?:(\w+):)?(\w+|[[<\]>])(\?)?(?:@(\d+)(?:(\+)|-(\d+))?)?/g;

let unnamedCount = 0;

/** Returns the fields that a version has. `throttle`, `error`, `topic` and `index` stand for a name with its type. */
export function parseFields(text: string, version: number): Field[] {
  const tokens = [...text.matchAll(TOKEN)];
  const list = (): Field[] => {
    const fields: Field[] = [];
    while (tokens.length > 0 && !']>'.includes(tokens[0]![2]!)) {
      const first = tokens.shift()!;
      const isList = '[<'.includes(first[2]!);
      const items = isList ? list() : [];
      // A list has its name before the opening bracket, and its `?` and versions after the closing one.
      const last = isList ? tokens.shift()! : first;
      if (isInVersion(last, version))
        fields.push({ ...nameAndType(first), fields: items, isNullable: !!last[3] });
    }
    return fields;
  };
  return list();
}

function nameAndType([, name, word]: RegExpMatchArray): Pick<Field, 'name' | 'type'> {
  const abbreviated = ABBREVIATIONS[word!];
  if (abbreviated !== undefined) return { name: word!, type: abbreviated as Scalar };
  const type = word === '[' ? 'structures' : word === '<' ? 'values' : (word as Scalar);
  return { name: name ?? `_${unnamedCount++}`, type };
}

function isInVersion([, , , , first, isOpen, last]: RegExpMatchArray, version: number): boolean {
  if (first === undefined) return true;
  return version >= Number(first) && (isOpen !== undefined || version <= Number(last ?? first));
}
