/**
 * Building blocks for checking requests to the API. scripts/generate combines them into the checks of each operation of
 * openapi.yaml (request-checks.gen.ts). A failed check throws UserError REQUEST_INVALID, with one line that names the
 * parameter or field.
 */
import { badRequest, clip, UserError } from '../../base/core/index.ts';

/** Formats text from a client for an error message: shortens it, or hides it if it may be secret. */
export type Quote = (text: string) => string;
/** Checks the JSON value at a path such as `$.files[0]`. */
type Check = (value: unknown, path: string, quote: Quote) => void;
/** Converts all occurrences of a parameter in a URL to its value. */
type Parameter = (texts: readonly string[], name: string) => unknown;

export interface RequestChecks {
  /** The check of `{id}` in the operation's path. */
  id?: Parameter;
  query?: Record<string, Parameter>;
  body?: Check;
  /** The size limit of the body, if it is not the router's default. */
  bodyBytes?: number;
  /** Set if the request contains a secret, so that no error quotes any part of it. */
  isSecret?: boolean;
}

export function parseJson(bytes: unknown, quote: Quote): { text: string; value: unknown } {
  if (!Buffer.isBuffer(bytes) || bytes.length === 0) throw badRequest('the body is empty: it must be JSON');
  let text: string;
  try {
    text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw badRequest('the body is not UTF-8');
  }
  try {
    return { text, value: JSON.parse(text) as unknown };
  } catch (error) {
    throw badRequest(`the body is not JSON: ${quote((error as Error).message)}`);
  }
}

/** Returns the values of a URL's parameters. A parameter that the URL lacks is left out, unless it has a default. */
export function parseQuery(
  url: string,
  known: Record<string, Parameter>,
  quote: Quote,
): Record<string, unknown> {
  const given = new URLSearchParams(/\?.*/s.exec(url)?.[0]);
  const unknown = [...given.keys()].find((name) => !Object.hasOwn(known, name));
  if (unknown !== undefined)
    throw badRequest(
      `unknown parameter "${quote(unknown)}"`,
      `known: ${Object.keys(known).join(', ') || 'none'}`,
    );
  const values = Object.entries(known).map(([name, read]) => [name, read(given.getAll(name), name)] as const);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined));
}

/** Converts one occurrence of a parameter to its value. */
type Convert = (text: string, name: string) => unknown;

/** Returns the check of a parameter that may occur at most once. `absent` is its default, or `required`. */
export function single(convert: Convert, absent?: { value: unknown } | 'required'): Parameter {
  return (texts, name) => {
    const [text] = texts;
    if (texts.length > 1) throw badRequest(`parameter "${name}" is given ${texts.length} times`);
    if (text !== undefined) return convert(text, name);
    if (absent === 'required') throw badRequest(`parameter "${name}" is missing`);
    return absent?.value;
  };
}

export function repeated(convert: Convert, most = Infinity): Parameter {
  return (texts, name) => {
    if (texts.length > most) throw badRequest(`parameter "${name}" is given more than ${most} times`);
    return texts.length === 0 ? undefined : texts.map((text) => convert(text, name));
  };
}

export const flag: Convert = (text, name) => {
  if (text === 'true') return true;
  throw badRequest(`parameter "${name}" can only be true`);
};

export function decimal(least: number, most: number): Convert {
  return (text, name) => {
    const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= least && value <= most) return value;
    throw badRequest(`"${clip(text)}" is not a valid ${name}: use a number from ${least} to ${most}`);
  };
}

/** Turns the check of a JSON value into the check of a URL parameter, whose value stays its text. */
export function checked(check: Check): Convert {
  return (text, name) => (check(text, `parameter "${name}"`, clip), text);
}

function expect(isValid: (value: unknown) => boolean, what: string): Check {
  return (value, path) => {
    if (!isValid(value)) throw badRequest(`${path} must be ${what}`);
  };
}

export const anything: Check = () => {};
export const boolean = expect((value) => typeof value === 'boolean', 'true or false');
export const number = expect((value) => typeof value === 'number', 'a number');
export const numberOrText = expect(
  (value) => ['number', 'string'].includes(typeof value),
  'a number or a text',
);

/** Accepts null, which `object` then takes as a missing field. */
export function orNull(check: Check): Check {
  return (value, path, quote) => void (value === null || check(value, path, quote));
}

export function oneOf(...values: unknown[]): Check {
  return expect((value) => values.includes(value), `one of ${values.join(', ')}`);
}

/** Accepts a value that passes one of the checks. */
export function anyOf(...checks: Check[]): Check {
  return (value, path, quote) => {
    for (const check of checks)
      try {
        return check(value, path, quote);
      } catch (error) {
        if (!(error instanceof UserError)) throw error;
      }
    throw badRequest(`${path} has none of its possible forms`, 'see agent/openapi.yaml');
  };
}

export function integer(least: number, most = Infinity): Check {
  const isValid = (value: unknown): boolean =>
    Number.isInteger(value) && Number(value) >= least && Number(value) <= most;
  return expect(isValid, `a whole number from ${least}${most === Infinity ? ' on' : ` to ${most}`}`);
}

export function text(least = 0, most = Infinity): Check {
  const isValid = (value: unknown): boolean =>
    typeof value === 'string' && value.length >= least && value.length <= most;
  return expect(isValid, most === Infinity ? 'a text' : `a text of ${least} to ${most} characters`);
}

export function list(item: Check, least = 0, most = Infinity): Check {
  return (value, path, quote) => {
    if (!Array.isArray(value)) throw badRequest(`${path} must be an array`);
    if (value.length < least) throw badRequest(`${path} is empty`);
    if (value.length > most)
      throw badRequest(`${path} has ${value.length} entries; at most ${most} are possible`);
    for (const [at, each] of value.entries()) item(each, `${path}[${at}]`, quote);
  };
}

/**
 * Returns the check of an object. `others` checks the fields that are not in `fields`; without it, they are refused. The
 * check also changes the object: it deletes optional fields that are null, so that routes only have to handle missing ones.
 */
export function object(
  fields: Record<string, Check>,
  required: readonly string[] = [],
  others?: Check,
): Check {
  return (value, path, quote) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value))
      throw badRequest(`${path} must be an object`);
    for (const [key, field] of Object.entries(value)) {
      const check = Object.hasOwn(fields, key) ? fields[key] : others;
      if (check === undefined)
        throw badRequest(
          `${path} has an unknown field "${quote(key)}"`,
          `known: ${Object.keys(fields).join(', ')}`,
        );
      check(field, `${path}.${clip(key)}`, quote);
      if (field === null && !required.includes(key)) Reflect.deleteProperty(value, key);
    }
    const missing = required.find((key) => !Object.hasOwn(value, key));
    if (missing !== undefined) throw badRequest(`${path}.${missing} is missing`);
  };
}
