/** The building blocks of the JSON schema of policy files, in draft 7, which all editors read. */

export type Schema = Record<string, unknown>;

export const TEXT: Schema = { type: 'string' };
/** The parser reads a number in place of these texts as it is written. */
export const TEXT_OR_NUMBER: Schema = { type: ['string', 'number'] };
export const BOOLEAN: Schema = { type: 'boolean' };

/** Refers to an entry of `definitions`. */
export function ref(name: string): Schema {
  return { $ref: `#/definitions/${name}` };
}

/** Adds the text that an editor shows for a field. Draft 7 ignores the neighbours of `$ref`. */
export function described(description: string, schema: Schema): Schema {
  return { description, ...('$ref' in schema ? { allOf: [schema] } : schema) };
}

/** An object that has no other fields than these. */
export function object(properties: Record<string, Schema>, ...required: string[]): Schema {
  return {
    type: 'object',
    properties,
    ...(required.length > 0 && { required }),
    additionalProperties: false,
  };
}

export function list(items: Schema, minItems = 0): Schema {
  return { type: 'array', items, ...(minItems > 0 && { minItems }) };
}

/** Also accepts a value that is left out, as in `matchLabels:`. */
export function orEmpty(schema: Schema): Schema {
  return { ...schema, type: [schema['type'], 'null'] };
}

/** One of the names. Editors offer them as they are written here, and accept them in any case. */
export function anyCase(names: readonly string[]): Schema {
  const either = (letter: string): string => `[${letter.toUpperCase()}${letter.toLowerCase()}]`;
  const pattern = `^(${names.map((name) => name.replace(/[a-z]/gi, either)).join('|')})$`;
  return { type: 'string', anyOf: [{ enum: names.filter(Boolean) }, { pattern }] };
}

/** The keyword by which an object may have at most one of these fields. */
export function exclusive(...names: string[]): Record<string, Schema> {
  const without = (name: string): Schema => ({
    propertyNames: { not: { enum: names.filter((other) => other !== name) } },
  });
  return Object.fromEntries(names.map((name) => [name, without(name)]));
}

/** The condition that an object has one of these fields. */
export function hasAny(...names: string[]): Schema {
  return { anyOf: names.map((name) => ({ required: [name] })) };
}

/** Chooses the schema of the first condition that holds. Unlike `anyOf`, an editor then reports only that one's errors. */
export function choose(cases: [condition: Schema, schema: Schema][], otherwise: Schema): Schema {
  return cases.reduceRight(
    // oxlint-disable-next-line unicorn/no-thenable -- a keyword of JSON schema
    (rest, [condition, schema]) => ({ if: condition, then: schema, else: rest }),
    otherwise,
  );
}
