/** Parses /etc/weir/weir.yaml: one mapping whose keys are the flags without dashes. */
import { UserError, yaml } from '../../base/core/index.ts';

export interface FileValue {
  text: string;
  /** "file:line", for error messages. */
  place: string;
}

function invalidConfig(place: string, what: string, hint?: string): UserError {
  return new UserError('CONFIG_INVALID', `${place}: ${what}`, hint === undefined ? {} : { hint });
}

/**
 * Returns the value in the form that the flag accepts: a scalar, or a list joined by commas. Undefined for anything
 * else.
 */
function scalarText(node: unknown): string | undefined {
  const { isScalar, isSeq } = yaml();
  if (isScalar(node) && ['string', 'number', 'boolean'].includes(typeof node.value))
    return String(node.value);
  if (!isSeq(node)) return undefined;
  const items = node.items.map(scalarText);
  return items.includes(undefined) || node.items.some((item) => isSeq(item)) ? undefined : items.join(',');
}

/** Returns the values by key. Throws UserError CONFIG_INVALID with file and line for unknown keys and nested values. */
export function parseConfigFile(
  text: string,
  file: string,
  known: ReadonlySet<string>,
): Map<string, FileValue> {
  const values = new Map<string, FileValue>();
  if (text.split('\n').every((line) => /^\s*(#|$)/.test(line))) return values;
  const { isMap, isScalar, LineCounter, parseDocument } = yaml();
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines });
  const [error] = document.errors;
  if (error !== undefined)
    throw invalidConfig(`${file}:${error.linePos?.[0].line ?? 1}`, error.message.split('\n', 1)[0]!);
  if (document.contents === null) return values;
  if (!isMap(document.contents))
    throw invalidConfig(`${file}:1`, 'is not a mapping', 'write one "key: value" per line');
  for (const { key, value } of document.contents.items) {
    const place = `${file}:${lines.linePos(key.range[0]).line}`;
    const name = String(isScalar(key) ? key.value : key);
    if (!known.has(name))
      throw invalidConfig(
        place,
        `unknown key "${name}"`,
        'keys are the options of `weir agent --help` without dashes',
      );
    const plain = scalarText(value);
    if (plain === undefined) throw invalidConfig(place, `${name} must be a value or a list of values`);
    values.set(name, { text: plain, place });
  }
  return values;
}
