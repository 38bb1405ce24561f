/** Checks values against the schemas of openapi.yaml. */
import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { parse } from 'yaml';
import { installedPath } from './installation.ts';

interface Response {
  $ref?: string;
  content?: Record<string, unknown>;
}

interface OpenApiDocument {
  paths: Record<string, Record<string, { responses: Record<string, Response> }>>;
  components: { responses: Record<string, Response> };
}

const SOURCE = installedPath('agent/openapi.yaml');
const document = parse(readFileSync(SOURCE, 'utf8')) as OpenApiDocument;
// The document itself is not a schema, and `format` is only documentation.
const ajv = new Ajv2020({ allErrors: true, strict: false, validateFormats: false });
ajv.addSchema(document, 'openapi', undefined, false);

/** Returns the reference of a named schema. */
export function schemaOf(name: string): string {
  return pointer('components', 'schemas', name);
}

/** Returns the reference of a response's schema: that of `status`, or else of `default`. */
export function responseSchema(method: string, path: string, status: number): string {
  const { responses } = document.paths[path]![method]!;
  const key = String(status) in responses ? String(status) : 'default';
  const name = responses[key]!.$ref?.split('/').pop();
  const response = name === undefined ? responses[key]! : document.components.responses[name]!;
  const place =
    name === undefined ? ['paths', path, method, 'responses', key] : ['components', 'responses', name];
  return pointer(...place, 'content', Object.keys(response.content!)[0]!, 'schema');
}

/** Returns the differences between `value` and the schema `place`, one per line. */
export function schemaErrors(place: string, value: unknown): string[] {
  const validate = ajv.getSchema(place);
  if (validate === undefined) throw new Error(`openapi.yaml has no schema at ${place}`);
  if (validate(value) === true) return [];
  return (validate.errors ?? []).map(({ instancePath, message }) => `${instancePath}: ${message}`);
}

function pointer(...parts: string[]): string {
  const escape = (part: string): string =>
    encodeURIComponent(part.replaceAll('~', '~0').replaceAll('/', '~1'));
  return `openapi#/${parts.map(escape).join('/')}`;
}
