/** Checks values against the schemas of openapi.yaml. */
import type { Express } from 'express';
import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { parse } from 'yaml';

interface Response {
  $ref?: string;
  content?: Record<string, unknown>;
}

interface OpenApiDocument {
  paths: Record<string, Record<string, { responses: Record<string, Response> }>>;
  components: { responses: Record<string, Response> };
}

/** The source file. The compiled code runs in dist/agent/api. */
const SOURCE = new URL('../../../agent/openapi.yaml', import.meta.url);
const document = parse(readFileSync(SOURCE, 'utf8')) as OpenApiDocument;
// The document itself is not a schema, and `format` is only documentation.
const ajv = new Ajv2020({ allErrors: true, strict: false, validateFormats: false });
ajv.addSchema(document, 'openapi', undefined, false);

/** Returns every route of the file, such as "GET /v1/path/{id}". */
export function describedRoutes(): string[] {
  return Object.entries(document.paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
  );
}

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

export function routesOf(app: Express): string[] {
  const routes = app.router.stack.flatMap(({ route }) => route ?? []);
  return routes.flatMap(({ path, stack }) => {
    const methods = new Set(stack.map(({ method }) => method.toUpperCase()));
    return [...methods].map((method) => `${method} ${path.replace(/:(\w+)/g, '{$1}')}`);
  });
}
