/**
 * Evaluates the templates of `-o jsonpath='{…}'`, with which scripts pick values from a command's JSON output. The
 * syntax is that of kubectl: text, {path}, {"text"} and {range path}…{end}. This file parses the template, and the
 * package jsonpath-plus evaluates each path.
 */
import { usage } from './command-error.ts';

type Query = (path: string, json: unknown) => unknown[];

type Part = { text: string } | { path: string } | { range: string; parts: Part[] };

/** Splits a template into literal text and expressions in braces. Quoted strings in expressions may contain braces. */
function tokens(template: string): { text: string; inBraces: boolean }[] {
  const result: { text: string; inBraces: boolean }[] = [];
  const token = /\{((?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^{}"'])*)\}|([^{}]+)|(.)/gsu;
  for (const [, inside, outside, stray] of template.matchAll(token)) {
    if (stray !== undefined) throw usage(`jsonpath "${template}": unmatched "${stray}"`);
    result.push(
      inside === undefined
        ? { text: outside ?? '', inBraces: false }
        : { text: inside.trim(), inBraces: true },
    );
  }
  return result;
}

/** Converts a path of kubectl to the syntax of jsonpath-plus: a root, no dot before a bracket, escaped dots in brackets. */
function normalize(path: string): string {
  const rest = path
    .replace(/^[$@]/, '')
    .replace(/^(?=[^.[])/, '.')
    .replace(/^\.(?=\[|$)/, '')
    .replace(
      /\.((?:[^.[\]\\]|\\.)*\\\.(?:[^.[\]\\]|\\.)*)/g,
      (_, name: string) => `['${name.replaceAll('\\', '')}']`,
    )
    .replaceAll('[-1]', '[-1:]');
  return `$${rest}`;
}

function literal(text: string): string {
  const body = text.slice(1, -1);
  return body.replace(
    /\\(.)/gsu,
    (_, escaped: string) => ({ n: '\n', t: '\t', r: '\r' })[escaped] ?? escaped,
  );
}

/** Converts a template to a tree, in which each `{range}` contains the parts up to its `{end}`. */
function parse(template: string): Part[] {
  const root: Part[] = [];
  // the lists of the ranges that have not ended yet, the innermost last
  const open: Part[][] = [root];
  for (const { text, inBraces } of tokens(template)) {
    const at = open.at(-1)!;
    if (!inBraces) at.push({ text });
    else if (/^["']/.test(text)) at.push({ text: literal(text) });
    else if (text === 'end') {
      open.pop();
      if (open.length === 0) throw usage(`jsonpath "${template}": {end} without {range}`);
    } else if (text.startsWith('range ')) {
      const parts: Part[] = [];
      at.push({ range: normalize(text.slice('range '.length).trim()), parts });
      open.push(parts);
    } else at.push({ path: normalize(text) });
  }
  if (open.length > 1) throw usage(`jsonpath "${template}": {range} without {end}`);
  return root;
}

function show(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value);
}

function evaluate(parts: Part[], json: unknown, query: Query): string {
  return parts
    .map((part) => {
      if ('text' in part) return part.text;
      if ('path' in part) return query(part.path, json).map(show).join(' ');
      return query(part.range, json)
        .map((item) => evaluate(part.parts, item, query))
        .join('');
    })
    .join('');
}

/** Parses a template and returns a function that evaluates it. Throws a usage error if the template is not valid. */
export function compileJsonPath(template: string): (json: unknown) => Promise<string> {
  const parts = parse(template.includes('{') ? template : `{${template}}`);
  return async (json) => {
    const { JSONPath } = await import('jsonpath-plus');
    const query: Query = (path, at) => {
      try {
        return (
          (JSONPath({ path, json: at as object, wrap: true, eval: 'safe' }) as unknown[] | undefined) ?? []
        );
      } catch (error) {
        throw usage(`jsonpath "${template}": ${(error as Error).message}`);
      }
    };
    return evaluate(parts, json, query);
  };
}
