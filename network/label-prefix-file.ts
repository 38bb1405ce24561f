/**
 * Parses a label filter file: {"version": 1, "valid-prefixes": [{"prefix": "team", "source": "container", "invert":
 * true}]}.
 */
import { UserError } from '../base/core/index.ts';

function invalidFile(file: string, what: string): UserError {
  return new UserError('CONFIG_INVALID', `${file}: ${what}`, {
    hint: 'write {"version": 1, "valid-prefixes": [{"prefix": "team"}]}',
  });
}

/** Returns one item in the format of `--labels`. */
function parseItem(entry: unknown, place: string): string {
  const { prefix, source = '', invert = false, ...more } = Object(entry) as Record<string, unknown>;
  const [unknown] = Object.keys(more);
  if (unknown !== undefined) throw invalidFile(place, `has an unknown field "${unknown}"`);
  if (typeof prefix !== 'string' || prefix === '') throw invalidFile(place, 'has no prefix');
  if (/[\s,]/.test(prefix)) throw invalidFile(place, 'has a prefix with a space or a comma');
  if (typeof source !== 'string' || typeof invert !== 'boolean')
    throw invalidFile(place, 'has a source or invert of the wrong type');
  return `${invert ? '!' : ''}${source === '' ? '' : `${source}:`}${prefix}`;
}

/** Returns the items in the format of `--labels`. Throws UserError CONFIG_INVALID. */
export function parseLabelPrefixFile(text: string, file: string): string {
  let body: unknown;
  try {
    body = JSON.parse(text);
  } catch (error) {
    throw invalidFile(file, `is not JSON: ${(error as Error).message}`);
  }
  const { version, 'valid-prefixes': prefixes } = (body ?? {}) as Record<string, unknown>;
  if (version !== 1) throw invalidFile(file, 'version must be 1');
  if (!Array.isArray(prefixes)) throw invalidFile(file, 'valid-prefixes must be a list');
  return prefixes.map((entry, i) => parseItem(entry, `${file}: valid-prefixes[${i}]`)).join(' ');
}
