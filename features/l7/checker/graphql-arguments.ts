/**
 * Finds what a GraphQL request passes for an argument, such as the `event` of a review (values.ts). The value can be in
 * the document, in a variable, or in a variable's default, and at any depth of an input object.
 *
 * It searches the whole request instead of following one mutation. That can find too much, which only denies more, and
 * it does not depend on which operation and which of two equal keys the server chooses.
 */
import type { DocumentNode, ValueNode } from 'graphql';
// These imports bypass the library's index, which would load all of it.
import { Kind } from 'graphql/language/kinds.js';
import { visit } from 'graphql/language/visitor.js';
import { isJsonObject } from './json.ts';
import type { FindArguments } from './values.ts';

/** Stands for a value that cannot be known. Like every object, it is neither a state nor a text. */
const UNKNOWN = {};

/** Returns a name without what a lax server ignores in it. */
function folded(name: string): string {
  return name.replaceAll('_', '').toLowerCase();
}

function literal(node: ValueNode): unknown {
  if (node.kind === Kind.NULL) return null;
  // Some servers resolve escapes twice, so a remaining backslash could become any character.
  return (node.kind === Kind.STRING || node.kind === Kind.ENUM) && !node.value.includes('\\')
    ? node.value
    : UNKNOWN;
}

function valuesInJson(value: unknown, key: string): unknown[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, each]) =>
    folded(name) === key ? [each as unknown] : valuesInJson(each, key),
  );
}

function valuesInRequest(document: DocumentNode, variables: Record<string, unknown>, key: string): unknown[] {
  const found = valuesInJson(variables, key);
  const used = new Set<string>();
  const add = ({ name, value }: { name: { value: string }; value: ValueNode }): void => {
    if (folded(name.value) !== key) return;
    if (value.kind === Kind.VARIABLE) used.add(value.name.value);
    else found.push(literal(value));
  };
  visit(document, { Argument: add, ObjectField: add });
  visit(document, {
    VariableDefinition: ({ variable, defaultValue }) => {
      if (defaultValue !== undefined && used.has(variable.name.value)) found.push(literal(defaultValue));
    },
  });
  return [
    ...found,
    ...[...used].flatMap((name) => (Object.hasOwn(variables, name) ? [variables[name]] : [])),
  ];
}

/** Returns the search for one request. `variables` is the value of its key with that name. */
export function argumentFinder(document: DocumentNode, variables: unknown): FindArguments {
  const given = variables ?? {};
  // GitHub and GitLab also take the variables as JSON in a string.
  if (!isJsonObject(given)) return () => [UNKNOWN];
  return (name) => valuesInRequest(document, given, folded(name));
}
