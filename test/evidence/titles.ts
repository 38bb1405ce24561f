/**
 * Finds the titles of tests in the syntax of a file, and whether the default run has them. Any text of the file counts as a
 * title, because rigs take titles from tables and fields. `unprovenEntries` notices one that no test has.
 */
import { parseSync, visitorKeys } from 'oxc-parser';

export type Run = 'default' | 'long';

/** A node of ESTree, with the members that are used here. Which of them exist depends on `type`. */
interface Node {
  type: string;
  start: number;
  end: number;
  value?: unknown;
  callee?: Node;
  arguments?: Node[];
  test?: Node;
  left?: Node;
  right?: Node;
}

const LONG_FILE = /\.(long|variants)\.test\.ts$/;
const LONG_CALL = /(^longTest|\.long|\.skip|\.todo)$|\bvariants\(/;
/** `variants` leaves out all but the first, and a title does not show which one it belongs to. */
const LONG_CONDITION = /\bisLong\b|\bvariants\(/;

/** Returns whether what is inside a node may run only with `--long`. */
function isBehindLong(node: Node, source: string): boolean {
  const textOf = (part: Node | undefined): string => (part ? source.slice(part.start, part.end) : '');
  switch (node.type) {
    case 'CallExpression':
      return (
        LONG_CALL.test(textOf(node.callee)) ||
        node.arguments!.some(
          (each) => each.type === 'ObjectExpression' && /\bskip:.*\bisLong\b/.test(textOf(each)),
        )
      );
    case 'IfStatement':
    case 'ConditionalExpression':
      return LONG_CONDITION.test(textOf(node.test));
    case 'LogicalExpression':
      return LONG_CONDITION.test(textOf(node.left));
    case 'ForOfStatement':
      return LONG_CONDITION.test(textOf(node.right));
    default:
      return false;
  }
}

function childrenOf(node: Node): Node[] {
  const keys = visitorKeys[node.type] ?? [];
  return keys
    .flatMap((key) => (Reflect.get(node, key) as Node | (Node | null)[] | null) ?? [])
    .filter((each) => each !== null);
}

function titleOf(node: Node, source: string): string | undefined {
  if (node.type === 'TemplateLiteral')
    return source.slice(node.start + 1, node.end - 1).replaceAll('\\`', '`');
  return node.type === 'Literal' && typeof node.value === 'string' ? node.value : undefined;
}

/** Returns the run of each title of a file. A template keeps its `${…}`. */
export function findTitles(path: string, source: string): Map<string, Run> {
  const titles = new Map<string, Run>();
  const visit = (node: Node, isLong: boolean): void => {
    const title = titleOf(node, source);
    if (title !== undefined && titles.get(title) !== 'default')
      titles.set(title, isLong ? 'long' : 'default');
    for (const child of childrenOf(node)) visit(child, isLong || isBehindLong(node, source));
  };
  visit(parseSync(path, source).program, LONG_FILE.test(path));
  return titles;
}
