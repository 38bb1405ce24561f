/**
 * `weir adopt` and `weir policy suggest` edit Compose files that users maintain by hand. This file sets values in such
 * a YAML file so that all other bytes stay, and so that each change can be taken back.
 *
 * A YAML library would write the whole document again, in its own style. Here the parser only finds the place. A new line
 * ends with a comment, the mark. A line that has to change is kept above its new form, as a comment:
 *
 *     networks:
 *       front:
 *         driver: weir # weir adopt
 *       back:
 *         # weir adopt replaced: driver: bridge
 *         driver: weir # weir adopt
 *
 * So the file itself says how to undo the change, also after the user has edited other lines. YAML has more forms than
 * this module knows, and an anchor can carry a change to other places. A caller therefore compares the content before and
 * after its edits.
 */
import type { Pair, ParsedNode, YAMLMap, YAMLSeq } from 'yaml';
import { yaml } from '../../../base/core/index.ts';

/** A file that weir cannot edit safely. The message continues "cannot edit FILE: ". */
export class NotEditable extends Error {}

type Entry = Pair<ParsedNode, ParsedNode | null>;

/** With the schema `failsafe`, every value stays the text that it is. Compose's tags, such as `!reset`, cause only warnings. */
const OPTIONS = { schema: 'failsafe', merge: true, logLevel: 'error' } as const;
const STEP = '  ';

function parseDocument(text: string): { root: ParsedNode | null; content: unknown } {
  const document = yaml().parseDocument(text, OPTIONS);
  const [error] = document.errors;
  if (error !== undefined) throw new NotEditable(error.message.split('\n')[0]!.replace(/:$/, ''));
  try {
    return { root: document.contents, content: document.toJS({ maxAliasCount: 10_000 }) };
  } catch (cause) {
    throw new NotEditable((cause as Error).message);
  }
}

/** Returns the content of a document, with aliases and merge keys resolved. Throws NotEditable. */
export function parseContent(text: string): unknown {
  return parseDocument(text).content;
}

export function valueAt(content: unknown, path: readonly string[]): unknown {
  const step = (parent: unknown, key: string): unknown =>
    typeof parent === 'object' && parent !== null && Object.hasOwn(parent, key)
      ? (parent as Record<string, unknown>)[key]
      : undefined;
  return path.reduce(step, content);
}

/** Returns the value of a service's label, which is in a mapping or in a list of `KEY=VALUE`. */
export function labelIn(content: unknown, service: string, key: string): string | undefined {
  const labels = valueAt(content, ['services', service, 'labels']);
  if (!Array.isArray(labels)) return valueAt(labels, [key])?.toString();
  const item = labels.map(String).find((each) => each.split('=')[0] === key);
  return item?.slice(key.length + 1);
}

/** Returns a name as a YAML key, in quotes if YAML could read it as something else, such as `no` or `80`. */
export function yamlKey(name: string): string {
  return /^(?!(true|false|yes|no|on|off|y|n|null)$)[a-z][-\w.]*$/i.test(name)
    ? name
    : `'${name.replaceAll("'", "''")}'`;
}

const indentOf = (line: string): string => /^[ \t]*/.exec(line)![0];

/** The text of a file, in which lines are inserted or changed by the offsets of the parser. */
class Lines {
  readonly #text: string;
  readonly #lines: string[];
  readonly #mark: string;
  /** The suffix of each new line: "\r" if the file has Windows line ends. */
  readonly #end: string;

  constructor(text: string, mark: string) {
    [this.#text, this.#lines, this.#mark] = [text, text.split('\n'), mark];
    this.#end = this.#lines[0]!.endsWith('\r') ? '\r' : '';
  }

  /** Returns as many spaces as an offset has characters before it in its line. */
  indentAt(offset: number): string {
    return ' '.repeat(this.#place(offset).column);
  }

  /** Inserts marked lines after the line with this offset, or at the end of the file if `offset` is undefined. */
  insert(added: readonly string[], offset?: number): string {
    const last = this.#lines.length - (this.#lines.at(-1) === '' ? 1 : 0);
    const at = offset === undefined ? last : this.#place(offset).line + 1;
    return this.#lines.toSpliced(at, 0, ...added.map((line) => this.#marked(line))).join('\n');
  }

  /** Replaces a part of one line, and keeps the old line above it as a comment, unless weir has written that line. */
  replace([from, to]: readonly [number, number, ...number[]], replacement: string): string {
    const { line: at, column } = this.#place(from);
    const line = this.#lines[at]!;
    if (column + to - from > line.length)
      throw new NotEditable(`the value in line ${at + 1} has several lines`);
    const changed = line.slice(0, column) + replacement + line.slice(column + to - from);
    if (hasMark(line, this.#mark)) return this.#lines.with(at, changed).join('\n');
    // The line has the mark of another weir command, and the two changes could not be undone separately.
    if (/ # weir [a-z ]+\r?$/.test(line)) throw new NotEditable(`line ${at + 1} has too much in one line`);
    const indent = indentOf(line);
    const kept = `${indent}# ${this.#mark} replaced: ${line.slice(indent.length)}`;
    return this.#lines.toSpliced(at, 1, kept, this.#marked(changed.replace(/\r$/, ''))).join('\n');
  }

  #marked(line: string): string {
    return `${line} # ${this.#mark}${this.#end}`;
  }

  #place(offset: number): { line: number; column: number } {
    const before = this.#text.slice(0, offset).split('\n');
    return { line: before.length - 1, column: before.at(-1)!.length };
  }
}

export function hasMark(line: string, mark: string): boolean {
  return line.trimEnd().endsWith(` # ${mark}`);
}

/** Returns `a:`, `  b: value` for the path a, b. */
function blockLines(path: readonly string[], value: string, indent: string): string[] {
  return path.map(
    (key, depth) =>
      `${indent}${STEP.repeat(depth)}${yamlKey(key)}:${depth === path.length - 1 ? ` ${value}` : ''}`,
  );
}

/** Returns `a: { b: value }` for the path a, b. */
function flowEntry([key = '', ...rest]: readonly string[], value: string): string {
  return `${yamlKey(key)}: ${rest.length === 0 ? value : `{ ${flowEntry(rest, value)} }`}`;
}

/** Adds an item at the start of `{ … }` or `[ … ]`. */
function addToFlow(
  lines: Lines,
  { range: [start], items }: YAMLMap.Parsed | YAMLSeq.Parsed,
  item: string,
): string {
  return lines.replace([start + 1, start + 1], items.length === 0 ? ` ${item} ` : ` ${item},`);
}

/** The result of following a path in a document: the last entry that exists, its value, and the keys missing below it. */
interface Found {
  entry: Entry | undefined;
  isInFlow: boolean;
  node: ParsedNode | null;
  missing: readonly string[];
}

function followPath(root: ParsedNode | null, path: readonly string[]): Found {
  const { isMap, isScalar } = yaml();
  let found: Found = { entry: undefined, isInFlow: false, node: root, missing: path };
  for (const key of path) {
    const { node, missing } = found;
    if (!isMap<ParsedNode, ParsedNode | null>(node)) break;
    const entry = node.items.find((each) => isScalar(each.key) && each.key.value === key);
    if (entry === undefined) break;
    found = { entry, isInFlow: node.flow === true, node: entry.value, missing: missing.slice(1) };
  }
  return found;
}

/**
 * Sets the value below a key that has no value yet, as in `default:`, or in an empty document. It adds the `missing`
 * keys in between.
 */
function fillEmpty(lines: Lines, { entry, isInFlow, node, missing }: Found, value: string): string {
  if (entry === undefined) return lines.insert(blockLines(missing, value, ''));
  const inline = missing.length === 0 ? value : `{ ${flowEntry(missing, value)} }`;
  const [keyStart, keyEnd] = entry.key.range;
  if (node === null) return lines.replace([keyEnd, keyEnd], `: ${inline}`);
  if (node.range[0] < node.range[1]) return lines.replace(node.range, inline);
  if (isInFlow || missing.length === 0) return lines.replace(node.range, ` ${inline} `);
  return lines.insert(blockLines(missing, value, lines.indentAt(keyStart) + STEP), keyStart);
}

function addToMap(lines: Lines, map: YAMLMap.Parsed, { entry, missing }: Found, value: string): string {
  if (map.flow === true) return addToFlow(lines, map, flowEntry(missing, value));
  // The first line of a file may start with a byte order mark, so the last key shows the indentation of the root.
  const indent =
    entry === undefined && map.items.length === 1 ? '' : lines.indentAt(map.items.at(-1)!.key.range[0]);
  return lines.insert(blockLines(missing, value, indent), entry?.key.range[0]);
}

/** Sets the value at a path of keys. `value` is YAML in one line. Throws NotEditable. */
export function setValue(text: string, path: readonly string[], value: string, mark: string): string {
  const { isAlias, isMap, isScalar } = yaml();
  const lines = new Lines(text, mark);
  const found = followPath(parseDocument(text).root, path);
  const { node, missing } = found;
  if (node === null || (isScalar(node) && /^(|~|null)$/i.test(String(node.value ?? ''))))
    return fillEmpty(lines, found, value);
  if (missing.length === 0) return lines.replace(node.range, value);
  // `front: *base` becomes `front: { <<: *base, driver: weir }`, so that other users of the anchor do not change.
  if (isAlias(node))
    return lines.replace(node.range, `{ <<: *${node.source}, ${flowEntry(missing, value)} }`);
  if (isMap(node)) return addToMap(lines, node, found, value);
  throw new NotEditable(`${path.slice(0, -missing.length).join('.') || 'it'} is not a mapping`);
}

/** Adds an item to the list at a path. `item` is YAML in one line. Throws NotEditable. */
export function addItem(text: string, path: readonly string[], item: string, mark: string): string {
  const lines = new Lines(text, mark);
  const { entry, node, missing } = followPath(parseDocument(text).root, path);
  if (entry === undefined || missing.length > 0 || !yaml().isSeq(node))
    throw new NotEditable(`${path.join('.')} is a list that comes from an anchor`);
  if (node.flow === true) return addToFlow(lines, node, item);
  return lines.insert([`${lines.indentAt(node.range[0])}- ${item}`], entry.key.range[0]);
}

/**
 * Replaces the text at a path, or the item `at` of the list there, without a mark. A block stays a block, and `quote`
 * writes any other value in one line. Throws NotEditable.
 */
export function replaceText(
  text: string,
  { path, at }: { path: readonly string[]; at?: number },
  value: string,
  quote: (value: string) => string,
): string {
  const { isAlias, isScalar, isSeq } = yaml();
  const { node: found, missing } = followPath(parseDocument(text).root, path);
  const node = at === undefined ? found : isSeq<ParsedNode>(found) && found.items[at];
  if (missing.length > 0 || !(isScalar(node) || isAlias(node)))
    throw new NotEditable(`${path.join('.')} comes from an anchor`);
  const [from, to] = node.range;
  const old = text.slice(from, to).trimEnd();
  const [, comment = '', lineStart] = /^[|>]\S*(.*)(?:\r?\n *)*(\r?\n +)\S/.exec(old) ?? [];
  const start = old.includes('\r\n') ? lineStart?.replace(/^\n/, '\r\n') : lineStart;
  const written =
    start === undefined
      ? quote(value)
      : [`|${value.endsWith('\n') ? '' : '-'}${comment}`, ...value.trimEnd().split('\n')].join(start);
  return text.slice(0, from) + written + text.slice(from + old.length);
}

/** Whether the first line with content among `later` belongs below a key with this indentation. */
function hasChild(indent: string, later: readonly string[]): boolean {
  const next = later.find((line) => !/^\s*(#|$)/.test(line));
  return next !== undefined && indentOf(next).length > indent.length;
}

/** Undoes all changes with a mark. An added key stays if the user has put something below it. */
export function withoutMarked(text: string, mark: string): string {
  const replaced = `# ${mark} replaced: `;
  const kept: string[] = [];
  for (const line of text.split('\n').toReversed()) {
    const indent = indentOf(line);
    if (line.startsWith(replaced, indent.length))
      kept.unshift(indent + line.slice(indent.length + replaced.length));
    else if (!hasMark(line, mark)) kept.unshift(line);
    else if (line.trimEnd().endsWith(`: # ${mark}`) && hasChild(indent, kept))
      kept.unshift(line.replace(` # ${mark}`, ''));
  }
  return kept.join('\n');
}
