/**
 * Reads texts from the syntax of the sources, for interfaces that have no table in the code. It follows constants and the
 * arguments of helper functions, so a text stays the same if these are renamed or moved.
 */
import { dirname, join } from 'node:path';
import { parseSync, visitorKeys } from 'oxc-parser';
import { filesExporting, sources } from './tree.ts';

/** Stands for a part of a text that is only known at run time. */
export const UNKNOWN = '…';

/** A node of ESTree, with the members that are used here. Which of them exist depends on `type`. */
export interface Node extends Record<Child, Node>, Record<Children, Node[]> {
  type: string;
  name?: string;
  operator?: string;
  kind?: string;
  computed?: boolean;
  start: number;
  end: number;
  parent: Node | undefined;
  path: string;
}
type Child =
  | (
      | 'alternate'
      | 'argument'
      | 'body'
      | 'callee'
      | 'consequent'
      | 'declaration'
      | 'expression'
      | 'id'
      | 'imported'
      | 'init'
    )
  | ('key' | 'left' | 'local' | 'object' | 'returnType' | 'right' | 'source' | 'value');
type Children =
  | ('arguments' | 'declarations' | 'elements' | 'expressions')
  | ('params' | 'properties' | 'quasis' | 'specifiers');

/** The texts of the arguments of the helper functions that are being followed, by parameter. */
export type Bindings = ReadonlyMap<Node, string[]>;

const parsed = new Map<string, Node[]>();

/** Returns a node and all nodes below it. */
export function descendants(node: Node, found: Node[] = []): Node[] {
  found.push(node);
  for (const key of visitorKeys[node.type] ?? []) {
    const value = node[key as Child];
    for (const child of (Array.isArray(value) ? value : [value]) as (Node | null)[]) {
      if (!child) continue;
      child.parent = node;
      child.path = node.path;
      descendants(child, found);
    }
  }
  return found;
}

/** Returns the nodes of a file. The first is the program. */
function fileNodes(path: string): Node[] {
  if (!parsed.has(path)) {
    const { program } = parseSync(path, sources.get(path)!, { preserveParens: false });
    parsed.set(path, descendants({ ...program, path } as unknown as Node));
  }
  return parsed.get(path)!;
}

/** Returns the nodes of all files that match. Parsing the others would only cost time. */
export function nodesInFiles(pattern: RegExp): Node[] {
  return [...sources].flatMap(([path, text]) => (pattern.test(text) ? fileNodes(path) : []));
}

export function sourceText(node: Node | null | undefined): string {
  return node ? sources.get(node.path)!.slice(node.start, node.end) : '';
}

/** Returns the export that an import names. An index.ts stands for all files of its folder. */
function imported(statement: Node, name: string): Node | undefined {
  const specifier = statement.specifiers.find(({ local }) => local.name === name);
  if (!specifier?.imported) return undefined;
  const target = join(dirname(statement.path), String(statement.source.value)).replace(/index\.ts$/, '');
  const path = filesExporting(specifier.imported.name!).find((each) => each.startsWith(target));
  return path === undefined ? undefined : declaredIn(fileNodes(path)[0]!, specifier.imported.name!);
}

function declaredBy(statement: Node, name: string): Node | undefined {
  if (statement.type === 'ImportDeclaration') return imported(statement, name);
  if (statement.type === 'FunctionDeclaration') return statement.id.name === name ? statement : undefined;
  if (statement.kind === 'const') return statement.declarations.find(({ id }) => id.name === name)?.init;
  return statement.declaration ? declaredBy(statement.declaration, name) : undefined;
}

function declaredIn(scope: Node, name: string): Node | undefined {
  const declares = (parameter: Node): boolean =>
    descendants(parameter).some((part) => part.name === name && !part.parent?.type.startsWith('TS'));
  if (scope.params) return scope.params.find(declares);
  if (!Array.isArray(scope.body)) return undefined;
  return (scope.body as Node[]).map((statement) => declaredBy(statement, name)).find(Boolean);
}

/** Returns what an identifier refers to: the value of a constant, a function, or a parameter. */
export function definition(node: Node): Node | undefined {
  if (node.type !== 'Identifier') return undefined;
  for (let scope = node.parent; scope; scope = scope.parent) {
    const found = declaredIn(scope, node.name!);
    if (found) return found;
  }
  return undefined;
}

/** Returns the nodes whose values an expression can have, or undefined if it computes its own. */
function alternatives(node: Node): Node[] | undefined {
  if (node.type === 'ConditionalExpression') return [node.consequent, node.alternate];
  if (node.type === 'TSAsExpression') return [node.expression];
  if (node.type === 'MemberExpression' && node.computed)
    return definition(node.object)?.properties?.flatMap(({ value }) => value ?? []);
  const found = definition(node);
  return found === node ? undefined : found && [found];
}

function joined(parts: string[][]): string[] {
  return parts.reduce((starts, ends) => starts.flatMap((start) => ends.map((end) => start + end)), ['']);
}

/** Returns each text that an expression can have. */
export function texts(node: Node | undefined, bindings: Bindings): string[] {
  if (node === undefined) return [];
  if (node.type === 'Literal') return [String(node.value)];
  if (node.operator === '+') return joined([texts(node.left, bindings), texts(node.right, bindings)]);
  if (node.type !== 'TemplateLiteral')
    return bindings.get(node) ?? alternatives(node)?.flatMap((each) => texts(each, bindings)) ?? [UNKNOWN];
  const parts = node.quasis.map(({ value }, at) => {
    const inserted = texts(node.expressions[at], bindings);
    return [[(value as unknown as { cooked: string }).cooked], inserted.length > 0 ? inserted : ['']];
  });
  return joined(parts.flat());
}

/** Adds the arguments of a call to the bindings. */
export function bind(callee: Node, call: Node, bindings: Bindings): Bindings {
  const added = callee.params.flatMap((parameter, at): [Node, string[]][] => {
    if (parameter.type === 'ObjectPattern') return [];
    const given =
      parameter.type === 'RestElement' ? call.arguments.slice(at) : [call.arguments[at] ?? parameter.right];
    return [[parameter, given.flatMap((argument) => texts(argument, bindings))]];
  });
  return new Map([...bindings, ...added]);
}

export interface Search<T> {
  /** Returns the results of a node, or undefined if it is not what is searched. */
  read: (node: Node, bindings: Bindings) => T[] | undefined;
  /** Whether the results in a function are read once for each of its calls, with the arguments. */
  isHelper: (callee: Node) => boolean;
}

export function search<T>(nodes: Node[], { read, isHelper }: Search<T>): T[] {
  // following only these names saves parsing each imported file
  const helpers = new Set(
    nodes.filter((node) => node.params && isHelper(node)).map((node) => (node.id ?? node.parent?.id)?.name),
  );
  const inHelpers = new Set<Node>();
  const visit = (node: Node, bindings: Bindings, callers: Node[]): T[] => {
    const own = read(node, bindings);
    if (own !== undefined || node.type !== 'CallExpression' || !helpers.has(node.callee.name ?? ''))
      return own ?? [];
    const callee = definition(node.callee);
    if (!callee?.params || callers.includes(callee) || !isHelper(callee)) return [];
    const inner = bind(callee, node, bindings);
    return descendants(callee.body).flatMap((each) => {
      inHelpers.add(each);
      return visit(each, inner, [...callers, callee]);
    });
  };
  const results = nodes.map((node) => visit(node, new Map(), []));
  return results.filter((_, at) => !inHelpers.has(nodes[at]!)).flat();
}
