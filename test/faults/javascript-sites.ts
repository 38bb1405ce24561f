/** Finds the sites of a compiled TypeScript module: conditions, their operands, predicates, and calls that are statements. */
import { type CallExpression, type Expression, type Node, parseSync, visitorKeys } from 'oxc-parser';
import { conditionSite, OMITTED, type Site } from './site.ts';

const WITH_PREDICATE = /^(filter|find|findLast|findIndex|findLastIndex|some|every)$/;
/** Code that only words a message decides nothing. */
const MESSAGE = /^(throw |new \w*Error\(|(await )?[\w.#]*\blog\??\.(debug|info|warn|error)\()/;
/** An assertion of what cannot happen. */
const ASSERTION = /^(\{\s*)?throw new BugError\(/;

function childrenOf(node: Node): Node[] {
  const fields = node as Node & Record<string, Node | (Node | null)[] | null>;
  return (visitorKeys[node.type] ?? []).flatMap((key) => fields[key] ?? []).filter((child) => child !== null);
}

/** A fault of one operand implies that of the whole condition, so the whole gets only the other direction. */
function sitesOfCondition(test: Expression, isRefusal = false): Site[] {
  const operator = test.type === 'LogicalExpression' ? test.operator : undefined;
  // Every test would notice a guard that refuses everything.
  return conditionSite(test.start, test.end, {
    toTrue: operator !== '&&' && !isRefusal,
    toFalse: operator !== '||',
  });
}

function sitesOfOperand(operand: Expression, operator: string): Site[] {
  const isChain = operand.type === 'LogicalExpression' && operand.operator === operator;
  if (isChain || /Literal$|^(Object|Array)Expression$/.test(operand.type)) return [];
  return conditionSite(operand.start, operand.end, { toTrue: operator === '&&', toFalse: operator === '||' });
}

function sitesOfMethodCall({ callee, arguments: [callback] }: CallExpression, text: string): Site[] {
  if (callee.type !== 'MemberExpression' || callee.computed || callee.property.type !== 'Identifier')
    return [];
  const { name, start, end } = callee.property;
  const sites: Site[] = [];
  if (name === 'every' || name === 'some') {
    const other = name === 'every' ? 'some' : 'every';
    sites.push({
      start: callee.optional ? start : text.lastIndexOf('.', start),
      end,
      faults: [undefined, `becomes ${other}`],
      before: `[PROBE(true) ? '${name}' : '${other}']`,
      after: '',
      replaces: true,
    });
  }
  if (WITH_PREDICATE.test(name) && callback?.type === 'ArrowFunctionExpression')
    if (callback.body.type !== 'BlockStatement') sites.push(...sitesOfCondition(callback.body));
  return sites;
}

function sitesOfStatement(expression: Expression): Site[] {
  let call = expression;
  while (call.type === 'AwaitExpression' || call.type === 'UnaryExpression') call = call.argument;
  if (call.type === 'ChainExpression') call = call.expression;
  if (call.type !== 'CallExpression' || call.callee.type === 'Super') return [];
  const { start, end } = expression;
  return [{ start, end, faults: [undefined, OMITTED], before: 'PROBE(true) && (', after: ')' }];
}

function sitesOfNode(node: Node, text: string): Site[] {
  if (node.type === 'IfStatement')
    return sitesOfCondition(node.test, /^(\{\s*)?throw /.test(text.slice(node.consequent.start, node.end)));
  if (node.type === 'ConditionalExpression') return sitesOfCondition(node.test);
  if (node.type === 'LogicalExpression')
    return [node.left, node.right].flatMap((operand) => sitesOfOperand(operand, node.operator));
  if (node.type === 'CallExpression') return sitesOfMethodCall(node, text);
  return node.type === 'ExpressionStatement' ? sitesOfStatement(node.expression) : [];
}

/** Whether a node is no code of weir, or has no effect but a message or an assertion. */
function isIgnored(node: Node, text: string): boolean {
  const textOf = ({ start, end }: Node): string => text.slice(start, Math.min(end, start + 80));
  // The compiler adds such helpers, as for `using`.
  if (node.type === 'VariableDeclaration') return textOf(node).startsWith('var __');
  if (node.type === 'IfStatement' && node.alternate === null) {
    const consequent = textOf(node.consequent);
    return ASSERTION.test(consequent) || (MESSAGE.test(consequent) && !consequent.startsWith('throw '));
  }
  return /^(ThrowStatement|NewExpression|ExpressionStatement)$/.test(node.type) && MESSAGE.test(textOf(node));
}

/** Returns the sites in the order of the text, outer ones first. */
export function findJavaScriptSites(text: string): Site[] {
  const visit = (node: Node): Site[] =>
    isIgnored(node, text) ? [] : [...sitesOfNode(node, text), ...childrenOf(node).flatMap(visit)];
  return visit(parseSync('module.js', text, { sourceType: 'module' }).program);
}
