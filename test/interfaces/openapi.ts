/** The entries for the API: routes, parameters, bodies, and each field with its type. openapi.yaml has the wording. */
import type { Entry } from './snapshot.ts';

interface Schema {
  $ref?: string;
  type?: string | string[];
  description?: string;
  examples?: unknown;
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, Schema>;
  additionalProperties?: boolean | Schema;
  items?: Schema;
  oneOf?: Schema[];
}

interface Parameter {
  $ref?: string;
  name: string;
  in: string;
  required?: boolean;
  schema: Schema;
}

interface Body {
  $ref?: string;
  required?: boolean;
  content?: Record<string, { schema?: Schema }>;
}

interface Operation {
  operationId: string;
  summary: string;
  parameters?: Parameter[];
  requestBody?: Body;
  responses: Record<string, Body>;
}

export interface OpenApi {
  paths: Record<string, Record<string, Operation>>;
  components: {
    schemas: Record<string, Schema>;
    parameters?: Record<string, Parameter>;
    responses?: Record<string, Body>;
  };
}

const lastPart = (reference: string): string => reference.split('/').at(-1)!;

/** Returns the type with its limits, such as "string maxLength=256". */
function typeText(schema: Schema): string {
  const { $ref, type, enum: choices, oneOf, ...others } = schema;
  const structure = /^(description|examples|required|properties|additionalProperties|items|x-checks)$/;
  const limits = Object.entries(others).filter(([key]) => !structure.test(key));
  const name = $ref === undefined ? [type ?? (oneOf ? 'oneOf' : 'any')].flat().join('|') : lastPart($ref);
  const texts = limits.map(([key, value]) => `${key}=${JSON.stringify(value)}`).sort();
  return [name, ...(choices ? ['enum'] : []), ...texts].join(' ');
}

/** An input's required fields are one fact, so that a further one counts as a change. */
function schemaFacts(path: string, schema: Schema, isInput: boolean): string[] {
  const { properties = {}, required = [], additionalProperties: others, items, oneOf = [] } = schema;
  const hasFields = schema.properties !== undefined;
  return [
    `${path}: ${typeText(schema)}`,
    ...(schema.enum ?? []).map((value) => `${path} value: ${JSON.stringify(value)}`),
    ...(isInput && hasFields ? [`${path} requires: ${required.toSorted().join(' ') || 'nothing'}`] : []),
    ...Object.entries(properties).flatMap(([name, field]) => {
      const [own, ...below] = schemaFacts(`${path}.${name}`, field, isInput);
      return [required.includes(name) ? `${own}, required` : own!, ...below];
    }),
    ...(typeof others === 'object' ? schemaFacts(`${path}.*`, others, isInput) : []),
    ...(items ? schemaFacts(`${path}[]`, items, isInput) : []),
    ...oneOf.flatMap((variant) => schemaFacts(path, variant, isInput)),
  ];
}

function bodyFacts(path: string, body: Body | undefined, isInput: boolean): string[] {
  return Object.entries(body?.content ?? {}).flatMap(([type, { schema = {} }]) =>
    schemaFacts(`${path} ${type}`, schema, isInput),
  );
}

function routeFacts(route: string, operation: Operation, { components }: OpenApi): string[] {
  const { requestBody, responses } = operation;
  const parameters = (operation.parameters ?? []).map((each) =>
    each.$ref === undefined ? each : components.parameters![lastPart(each.$ref)]!,
  );
  const required = parameters.filter((each) => each.required).map(({ name }) => name);
  if (requestBody?.required) required.push('body');
  return [
    `${route} requires: ${required.sort().join(' ') || 'nothing'}`,
    ...parameters.flatMap(({ name, in: place, schema }) =>
      schemaFacts(`${route} ${place} ${name}`, schema, true),
    ),
    ...bodyFacts(`${route} body`, requestBody, true),
    ...Object.entries(responses).flatMap(([status, body]) => {
      const response = body.$ref === undefined ? body : components.responses![lastPart(body.$ref)];
      return bodyFacts(`${route} response ${status}`, response, false);
    }),
  ];
}

/** Returns the names of the schemas that can be part of a request. */
function inputNames({ paths, components }: OpenApi): Set<string> {
  const references = (value: unknown): string[] =>
    JSON.stringify(value).match(/(?<=#\/components\/schemas\/)\w+/g) ?? [];
  const operations = Object.values(paths).flatMap((methods) => Object.values(methods));
  const names = new Set(references(operations.map(({ requestBody }) => requestBody)));
  for (const name of names) for (const below of references(components.schemas[name])) names.add(below);
  return names;
}

export function openApi(document: OpenApi): Entry[] {
  const inputs = inputNames(document);
  const routes = Object.entries(document.paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, operation]): Entry[] => {
      const route = `${path} ${method.toUpperCase()}`;
      const facts = routeFacts(route, operation, document);
      return [
        [route, `${operation.operationId}: ${operation.summary}`],
        ...facts.map((fact): Entry => [fact]),
      ];
    }),
  );
  const fields = Object.entries(document.components.schemas).flatMap(([name, schema]) =>
    schemaFacts(name, schema, inputs.has(name)),
  );
  return [...routes, ...fields.map((fact): Entry => [fact])];
}
