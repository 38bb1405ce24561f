/** The entries for errors, metrics and audit events. The code has no tables of them, so they come from its syntax. */
import type { Entry } from './snapshot.ts';
import { bind, type Bindings, definition, descendants, type Node } from './syntax.ts';
import { nodesInFiles, search, sourceText, texts, UNKNOWN } from './syntax.ts';
import { readNamed, sources } from './tree.ts';

const CODE = /^[A-Z][A-Z\d_]+$/;
const MAKES_ERROR = /(new|extends) (User|Host|Weir)Error|\bcode: '[A-Z]/;
/** The name of an exported function that returns or throws an error. */
const EXPORTED_HELPER = /(?<=^export (?:function|const) )\w+(?=(?: = )?\([^)]*\): (?:\w*Error|never)\b)/gm;

/** Returns the values of the properties with this name, in a node or below it. */
function properties(node: Node | undefined, name: string): Node[] {
  const all = node === undefined ? [] : descendants(node);
  return all.filter(({ type, key }) => type === 'Property' && key.name === name).map(({ value }) => value);
}

/** Returns the code, message and options of `new UserError(…)`, `super(…)` or `{ code, message }`. */
function errorParts(node: Node): (Node | undefined)[] {
  if (node.type === 'ObjectExpression') {
    const field = (name: string): Node | undefined =>
      node.properties.find(({ key }) => key?.name === name)?.value;
    return [field('code'), field('message'), node];
  }
  return /^(super|(User|Host|Weir)Error)$/.test(sourceText(node.callee)) ? node.arguments : [];
}

function readError(node: Node, bindings: Bindings): Entry[] | undefined {
  if (node.callee === undefined && node.type !== 'ObjectExpression') return undefined;
  const [code, message, options] = errorParts(node);
  if (message === undefined) return undefined;
  const hints = properties(options, 'hint').flatMap((hint) => texts(hint, bindings));
  const wording = [...texts(message, bindings), ...hints.map((hint) => `hint: ${hint}`)]
    .map((text) => text.replace(/…+/g, UNKNOWN))
    .filter((text) => !/^(hint: )?…?$/.test(text));
  return texts(code, bindings).flatMap((text): Entry[] => (CODE.test(text) ? [[text, ...wording]] : []));
}

/** The headings of errors.md add the codes that are computed.  */
export function errors(): Entry[] {
  const documented = readNamed('errors.md').match(/(?<=^## )[A-Z\d_]+$/gm) ?? [];
  const helpers = [...sources.values()].flatMap((text) => text.match(EXPORTED_HELPER) ?? []).join('|');
  const thrown = search(nodesInFiles(new RegExp(`${MAKES_ERROR.source}|\\b(${helpers})\\(`)), {
    read: readError,
    isHelper: ({ returnType }) => /^: (\w*Error|never)$/.test(sourceText(returnType)),
  });
  return [...documented.map((code): Entry => [code]), ...thrown];
}

/** Whether an object is the labels of a sample: the first of `[labels, value]`, or a part of something named `labels`. */
function isLabels(node: Node): boolean {
  const { type, parent } = node;
  if (type !== 'ObjectExpression') return false;
  const owner = parent?.type === 'ArrowFunctionExpression' ? parent.parent?.parent : parent;
  return parent?.elements?.[0] === node || (owner?.key ?? owner?.id)?.name === 'labels';
}

function keys(node: Node, bindings: Bindings): string[] {
  if (node.type === 'Property') return node.computed ? texts(node.key, bindings) : [node.key.name!];
  if (node.operator === '&&')
    return texts(node.left, bindings)[0] === 'false' ? [] : keys(node.right, bindings);
  if (node.type === 'SpreadElement') return keys(node.argument, bindings);
  return (node.properties ?? []).flatMap((each) => keys(each, bindings));
}

/** Returns the labels of the samples that an expression makes, with the constants and functions of its file. */
function sampleLabels(node: Node, bindings: Bindings, seen = new Set<Node>()): string[] {
  return descendants(node).flatMap((each) => {
    if (isLabels(each)) return keys(each, bindings);
    const found = definition(each);
    if (found?.path !== node.path || seen.has(found)) return [];
    const isCall = found.params !== undefined && each.parent?.callee === each;
    return sampleLabels(found, isCall ? bind(found, each.parent!, bindings) : bindings, seen.add(found));
  });
}

/** Returns the labels in the list of a `Series`, such as `['source', ...labels.split(' ')]`. */
function seriesLabels(list: Node, bindings: Bindings): string[] {
  const words = descendants(list).flatMap((node) => texts(node, bindings).flatMap((text) => text.split(' ')));
  return words.filter((word) => /^\w+$/.test(word));
}

/** Reads `gauge(name, help, values)`, `counter(…)` and `new Series(type, name, help, labels)`. */
function readMetric(node: Node, bindings: Bindings): Entry[] | undefined {
  const callee = node.callee?.name ?? '';
  if (!['gauge', 'counter', 'Series'].includes(callee)) return undefined;
  const isSeries = callee === 'Series';
  const [name, help, last] = node.arguments.slice(isSeries ? 1 : 0);
  const labels = [...new Set((isSeries ? seriesLabels : sampleLabels)(last!, bindings))].sort().join(', ');
  const types = isSeries ? texts(node.arguments[0], bindings) : [callee];
  return texts(name, bindings).flatMap((text): Entry[] => {
    const byName = text.endsWith('_total') ? 'counter' : 'histogram';
    const fact = `${text} ${types.length === 1 ? types[0] : byName} {${labels}}`;
    return text === UNKNOWN ? [] : [[fact, ...texts(help, bindings)]];
  });
}

export function metrics(): Entry[] {
  return search(nodesInFiles(/\b(gauge|counter|Series)\(/), {
    read: readMetric,
    isHelper: ({ returnType }) => /^: (Metric|Series)$/.test(sourceText(returnType)),
  });
}

/** Returns the events in the table of the audit log, where `.remove` after `allow.add` means `allow.remove`. */
function documentedEvents(): string[] {
  const table = /^\| `event` .*\n(\|.*\n)+/m.exec(readNamed('flows.md'))![0];
  return [...table.matchAll(/^\| `([a-z-]+)(\.[^|]+)/gm)].flatMap(([, topic, cell]) =>
    cell!.match(/\.[a-z-]+/g)!.map((action) => topic + action),
  );
}

/** Returns the values of `event:`, and the documented events that the sources name in another way. */
export function auditEvents(): Entry[] {
  const written = search(nodesInFiles(/\bAudit(Log|Change)\b|\baudit(ed)?\(/), {
    read: ({ type, key, value }, bindings) =>
      type === 'Property' && key.name === 'event' ? texts(value, bindings) : undefined,
    isHelper: ({ params }) => params.some(({ name }) => name === 'event' || name === 'change'),
  });
  const isQuoted = (word: string): boolean =>
    [...sources.values()].some((text) => text.includes(`'${word}'`));
  const named = documentedEvents().filter((event) => {
    const [topic, action = ''] = event.split('.');
    return isQuoted(event) || (written.includes(`${topic}.${UNKNOWN}`) && isQuoted(action));
  });
  return [...written.filter((event) => /^[a-z-]+\.[a-z-]+$/.test(event)), ...named].map((event) => [event]);
}
