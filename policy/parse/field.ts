/**
 * `Field` is one value of a policy file, together with its position. The parsers of this folder read the file only
 * through it, so that every error of `weir policy import` has the same form: `file:line:column: path: problem; hint`.
 * The path names the value, as in `$[0].ingress[0].toPorts`.
 */
import type { LineCounter } from 'yaml';
import { isYamlNode, UserError, yaml } from '../../base/core/index.ts';
import { Aliases } from './aliases.ts';
import { hintFor, VARIABLE, VARIABLE_HINT } from './mistakes.ts';
import { COMPOSE_TAGS, isMergeKey, nodeOffset, type View, view } from './view.ts';

/** Maximum nesting. A rule needs eight levels; without a limit, a malicious file could overflow the stack. */
export const MAX_DEPTH = 40;

/** The name, line positions and aliases of a policy file. */
export class Source {
  readonly file: string;
  readonly aliases = new Aliases();
  #lines: LineCounter | undefined;

  constructor(file: string) {
    this.file = file;
  }

  get lines(): LineCounter {
    return (this.#lines ??= new (yaml().LineCounter)());
  }

  /**
   * Creates a one-line error with the position and path.
   * @error POLICY_INVALID A [policy file](policy.md) is invalid, so none of its rules was imported. The message gives
   * the line and column of the first mistake, and how to correct it.
   */
  error(offset: number, path: string, text: string): UserError {
    const { line, col } = this.lines.linePos(offset);
    const message = `${this.file}:${Math.max(line, 1)}:${Math.max(col, 1)}: ${path}: ${text}`;
    return new UserError('POLICY_INVALID', message.replace(/[\s\p{Cc}\u2028\u2029]+/gu, ' '));
  }
}

/** Quotes user input for an error message, shortened to 60 characters. */
export function quote(text: string): string {
  return JSON.stringify(text.length > 60 ? `${text.slice(0, 57)}...` : text);
}

export interface FieldLocation {
  source: Source;
  node: unknown;
  path: string;
  /** Start of the closest enclosing node with a known position. */
  offset: number;
  /** Number of enclosing objects and lists. */
  depth: number;
}

/**
 * A value of the document with its path. Its methods return the value, or throw UserError POLICY_INVALID with the
 * position. YAML aliases and merge keys are resolved.
 */
export class Field {
  readonly path: string;
  readonly #node: unknown;
  readonly #view: View;
  readonly #source: Source;
  readonly #offset: number;
  readonly #depth: number;
  /** The text that a caller has read from this field. A later `fail` uses it to choose a better hint. */
  #read: string | undefined;

  constructor({ source, node, path, offset, depth }: FieldLocation) {
    this.#source = source;
    this.#node = source.aliases.resolve(node);
    this.#view = view(this.#node);
    this.path = path;
    this.#offset = nodeOffset(node) ?? offset;
    this.#depth = depth;
    if (depth > MAX_DEPTH) this.fail('is nested too deeply', 'a rule has at most eight levels');
  }

  /** Throws UserError POLICY_INVALID with the problem and a hint how to fix it. */
  fail(problem: string, hint: string): never {
    const text = this.#read ?? '';
    const message = VARIABLE.test(text)
      ? `${quote(text)} contains a variable; ${VARIABLE_HINT}`
      : `${problem}; ${hintFor(this.path, text) ?? hint}`;
    throw this.#source.error(this.#offset, this.path, message);
  }

  /** Returns the value as JSON, or undefined if it is from a YAML file. */
  json(): string | undefined {
    return isYamlNode(this.#node) ? undefined : JSON.stringify(this.#node);
  }

  /** The line on which the value starts, counted from 1. */
  get line(): number {
    return this.#source.lines.linePos(this.#offset).line;
  }

  /** Returns a single value of any type as text, and an empty one as ''. Returns undefined for an object or a list. */
  scalarText(): string | undefined {
    if (this.#view.kind !== 'scalar') return undefined;
    return this.#view.value === null ? '' : String(this.#view.value);
  }

  /** Whether a Compose file removes this value with the tag `!reset`. */
  isReset(): boolean {
    return isYamlNode(this.#node) && this.#node.tag === '!reset';
  }

  isObject(): boolean {
    return this.#view.kind === 'object';
  }

  isList(): boolean {
    return this.#view.kind === 'list';
  }

  /** Whether the value is null or left out, as in `matchLabels:`. */
  isEmpty(): boolean {
    return this.#view.kind === 'scalar' && this.#view.value === null;
  }

  /** Whether both fields are the same object or list of the file, directly or through aliases. */
  isSame(other: Field): boolean {
    return this.#view.kind === 'scalar' ? this.path === other.path : this.#node === other.#node;
  }

  /** Whether a YAML alias refers to this value. */
  hasAlias(): boolean {
    return this.#source.aliases.isUsed(this.#node);
  }

  /** Returns the keys in lower case; empty if the value is not an object. */
  names(): string[] {
    if (this.#view.kind !== 'object') return [];
    return this.#view.entries.flatMap(([keyNode, value]) => {
      if (isMergeKey(keyNode)) return this.#merged(value).flatMap((other) => other.names());
      const key = view(this.#source.aliases.resolve(keyNode));
      return key.kind === 'scalar' ? key.source.toLowerCase() : '';
    });
  }

  list(): Field[] {
    this.#rejectTag();
    if (this.#view.kind !== 'list') return this.#reject('write a list, [...]');
    return this.#view.items.map((item, at) => this.#child(item, `[${at}]`));
  }

  /** Returns the items as `list` does, but accepts an empty (null) value as an empty list. */
  listOrEmpty(): Field[] {
    return this.isEmpty() ? [] : this.list();
  }

  /** Returns keys and values in their original order and case, merged ones last. Throws for duplicate keys. */
  entries(): [key: string, value: Field][] {
    this.#rejectTag();
    return this.#view.kind === 'object' ? this.children() : this.#reject('write an object, {...}');
  }

  /**
   * Returns the entries of an object or the numbered items of a list, and none for other values. Unlike `entries` and
   * `list`, it accepts Compose's YAML tags (`COMPOSE_TAGS`).
   */
  children(): [key: string, value: Field][] {
    if (this.#view.kind === 'list')
      return this.#view.items.map((item, at) => [String(at), this.#child(item, `[${at}]`)]);
    if (this.#view.kind !== 'object') return [];
    const found = new Map<string, Field>();
    const merged: Field[] = [];
    for (const [keyNode, valueNode] of this.#view.entries) {
      if (isMergeKey(keyNode)) {
        if (merged.length > 0) this.#child(keyNode, '').fail('has two merge keys', 'write <<: [*a, *b]');
        merged.push(...this.#merged(valueNode));
        continue;
      }
      const key = this.#keyText(keyNode);
      const value = this.#child(valueNode, pathStep(key), nodeOffset(keyNode));
      if (found.has(key)) value.fail('is a duplicate key', 'remove one of them');
      found.set(key, value);
    }
    for (const [key, value] of merged.flatMap((other) => other.children()))
      if (!found.has(key)) found.set(key, value);
    return [...found];
  }

  text(): string {
    const { value, source } = this.#scalar();
    if (typeof value === 'string') return (this.#read = value);
    return this.#reject(value === null ? 'write a value' : `write a string, ${quote(source)}`);
  }

  boolean(): boolean {
    const { value } = this.#scalar();
    return typeof value === 'boolean' ? value : this.#reject('write true or false');
  }

  /** Returns a string, or a number exactly as written in the file (0x50 and 0120 are not converted). */
  numberOrText(): string {
    const { value, source } = this.#scalar();
    if (typeof value === 'string') return (this.#read = value);
    return typeof value === 'number' ? source : this.#reject('write a number or a string');
  }

  #scalar(): { value: unknown; source: string } {
    this.#rejectTag();
    return this.#view.kind === 'scalar' ? this.#view : this.#reject('write a single value');
  }

  /** Returns the objects of a merge key. The keys of earlier ones take precedence. */
  #merged(node: unknown): Field[] {
    const value = this.#child(node, '');
    const objects =
      value.#view.kind === 'list' ? value.#view.items.map((item) => this.#child(item, '')) : [value];
    return objects.map((each) =>
      each.isObject() ? each : each.#reject('<< takes an object or a list of objects'),
    );
  }

  #rejectTag(): void {
    const tag = isYamlNode(this.#node) ? this.#node.tag : undefined;
    if (tag !== undefined && COMPOSE_TAGS.includes(tag))
      this.fail(`has the tag ${tag}`, 'remove it: weir reads each file on its own');
  }

  #reject(hint: string): never {
    const found = this.#view;
    if (found.kind === 'alias') {
      const fix = `define &${found.name} earlier in this document, or put a text that starts with * in quotes`;
      return this.fail(`the alias ${quote(`*${found.name}`)} has no anchor`, fix);
    }
    // YAML reads {{ name }} as an object whose key is an object.
    if (found.kind === 'object' && view(found.entries[0]?.[0]).kind === 'object')
      return this.fail('is a template', VARIABLE_HINT);
    if (found.kind === 'object') return this.fail('is an object', hint);
    if (found.kind === 'list') return this.fail('is a list', hint);
    if (found.value === null) return this.fail('is empty (null)', hint);
    return this.fail(typeof found.value === 'string' ? 'is a string' : `is a ${typeof found.value}`, hint);
  }

  #keyText(node: unknown): string {
    const key = view(this.#source.aliases.resolve(node));
    if (key.kind === 'object') return this.#reject('write the key as a string');
    if (key.kind === 'scalar') return typeof key.value === 'string' ? key.value : key.source;
    return this.#child(node, '').fail('has a key that is not a string', 'write the key as a string');
  }

  #child(node: unknown, suffix: string, offset = this.#offset): Field {
    const [path, depth] = [this.path + suffix, this.#depth + 1];
    return new Field({ source: this.#source, node, path, offset, depth });
  }
}

function pathStep(key: string): string {
  return /^[A-Za-z_]\w{0,59}$/.test(key) ? `.${key}` : `[${quote(key)}]`;
}
