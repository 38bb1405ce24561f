/**
 * Parses and expands presets. A preset comes from a built-in file (policy/presets/) or from a file of the user, and may
 * contain other presets.
 *
 * A "call" is the use of a preset in a label. It may have arguments (preset-arguments.ts), and only `Presets.expand`
 * turns it into items. An entry `unwanted …` is a request that the tool makes, but does not need.
 */
import { createHash } from 'node:crypto';
import { describeError, UserError } from '../../base/core/index.ts';
import { nearestName } from '../nearest-name.ts';
import type { Direction } from '../resolve/entry.ts';
import { unwantedRules } from './egress-deny.ts';
import { invalidItem } from './invalid-item.ts';
import { respellItem } from './item-spelling.ts';
import { explain, rejectMistake } from './peer-mistakes.ts';
import { parseItem, type PeerItem } from './peer-text.ts';
import { checkArguments, parametersIn, withArguments } from './preset-arguments.ts';
import { splitItems } from './request-text.ts';
import { ruleMistake } from './rule-mistake.ts';

/** A file with the syntax of the label, or why it cannot be read. */
export type PresetFile = { name: string; path: string } & ({ text: string } | { problem: string });

export interface Preset {
  /** The preset's name, without the `@`. */
  name: string;
  path: string;
  source: 'built-in' | 'user';
  /** The comment in the first line. */
  description: string;
  /** The items, with nested presets expanded unless this preset takes arguments. Empty if there is a problem. */
  items: string[];
  problem?: string;
}

export const PRESET_NAME = /^[a-z\d][a-z\d_-]{0,62}$/;
/**
 * @limit presets | entries of a preset, including those of the presets that it contains | The preset is invalid and
 * allows nothing, and `weir status` warns. Split it into several presets.
 */
const MAX_ITEMS = 256;
/** The most calls whose items are cached. */
const MAX_CALLS = 4_096;

/** Returns a checksum of what a preset allows. */
export function presetVersion({ items }: Preset): string {
  return createHash('sha256').update(items.toSorted().join('\n')).digest('hex').slice(0, 8);
}

/** Returns the names of the presets in a list, without the `@`. */
export function presetsIn(text: string): string[] {
  return text.includes('@')
    ? splitItems(text).flatMap((item) => (isPreset(item) ? item.slice(1).split(/\s/, 1) : []))
    : [];
}

export function isPreset(item: string): boolean {
  return item.startsWith('@');
}

/** Returns the entry of `weir.egress-deny` in an item `unwanted …`; undefined for any other item. */
export function unwantedEntry(item: string): string | undefined {
  return /^unwanted\s+(.+)$/s.exec(item)?.[1];
}

export interface PresetCall {
  /** The preset's name, without the `@`. */
  name: string;
  values: string[];
}

/** Reads an item such as `@npm`. Throws UserError POLICY_LABEL_INVALID. */
export function parsePresetCall(item: string, direction: Direction): PresetCall {
  if (direction === 'ingress')
    throw invalidItem('a preset is possible in weir.egress only', 'write the peers that may connect');
  const [, name = '', rest = ''] = /^@([\w-]*)(.*)$/s.exec(item) ?? [];
  if (/\s@/.test(rest)) throw invalidItem('a comma is missing', `write ${item.replaceAll(/\s+@/g, ', @')}`);
  if (name === '' || /^[^\s:/]/.test(rest)) throw invalidItem('is not a preset', 'write @NAME, as in @npm');
  if (/^\S/.test(rest)) throw invalidItem('a preset has no port or request', `write @${name} alone`);
  return { name, values: rest.split(/\s+/).slice(1) };
}

/**
 * The presets of a host at one time. A user's file replaces the built-in preset of its name, also if it is not valid. `own`
 * are the user's files.
 */
export class Presets {
  readonly #builtIn: ReadonlyMap<string, PresetFile>;
  readonly #own: ReadonlyMap<string, PresetFile>;
  readonly #parsed = new Map<PresetFile, Preset>();
  /** Caches the results of `textsOf`, which is called whenever the rules of a container are derived. */
  readonly #called = new Map<string, string[]>();
  /** The files that are being parsed, outermost first. */
  readonly #open: PresetFile[] = [];

  constructor(builtIn: readonly PresetFile[] = [], own: readonly PresetFile[] = []) {
    this.#builtIn = new Map(builtIn.map((file) => [file.name, file]));
    this.#own = new Map(own.map((file) => [file.name, file]));
  }

  /** Returns all presets, sorted by name. */
  list(): Preset[] {
    return this.#names().flatMap((name) => this.find(name) ?? []);
  }

  find(name: string): Preset | undefined {
    const file = this.#own.get(name) ?? this.#builtIn.get(name);
    return file && this.#parse(file);
  }

  /** Returns a hint for an unknown name: the most similar preset, or how to list them. */
  hintFor(name: string): string {
    const near = nearestName(name, this.#names());
    return near === undefined
      ? '"weir preset list" shows the presets of this host'
      : `did you mean @${near}?`;
  }

  /** Throws UserError POLICY_LABEL_INVALID if the preset is unknown or not valid. */
  require(name: string): Preset {
    const preset = this.find(name);
    if (preset === undefined) throw invalidItem(`preset @${name} is unknown`, this.hintFor(name));
    if (preset.problem === undefined) return preset;
    throw invalidItem(`preset @${name} is not valid: ${preset.problem}`, 'correct that file');
  }

  /** Returns the items that a call stands for. Throws UserError POLICY_LABEL_INVALID as `require` does, and for its arguments. */
  expand({ name, values }: PresetCall): string[] {
    return this.#call(this.#own.get(name) ?? this.#builtIn.get(name), this.require(name), values);
  }

  /** Does the same as `expand`, for an item such as `@npm`. A call that is not valid has no items. */
  textsOf(item: string): string[] {
    const texts = this.#called.get(item) ?? this.#expandOrNothing(item);
    if (this.#called.size < MAX_CALLS) this.#called.set(item, texts);
    return texts;
  }

  #expandOrNothing(item: string): string[] {
    try {
      return this.expand(parsePresetCall(item, 'egress'));
    } catch (error) {
      if (error instanceof UserError) return [];
      throw error;
    }
  }

  /** Returns the parsed items that a call allows, without its `unwanted` entries. A call that is not valid yields `none`. */
  itemsOf({ name, values }: PresetCall): PeerItem[] {
    const preset = `@${name}`;
    const texts = this.textsOf([preset, ...values].join(' ')).filter(
      (text) => unwantedEntry(text) === undefined,
    );
    return texts.length === 0 ? [{ entity: 'none' }] : texts.map((text) => ({ ...parseItem(text), preset }));
  }

  /** Returns the items of a preset for these arguments. A preset with parameters is parsed again for each call. */
  #call(file: PresetFile | undefined, { name, items, problem }: Preset, values: readonly string[]): string[] {
    const parameters = parametersIn(items);
    if (problem === undefined) checkArguments(name, parameters, values);
    if (file === undefined || parameters.length === 0) return items;
    const called = this.#parseContent(file, values);
    if (called.problem === undefined) return called.items;
    throw invalidItem(`preset @${name} is not valid with these arguments: ${called.problem}`, 'correct them');
  }

  #names(): string[] {
    return [...new Set([...this.#builtIn.keys(), ...this.#own.keys()])].toSorted();
  }

  #parse(file: PresetFile): Preset {
    const known = this.#parsed.get(file);
    if (known !== undefined) return known;
    const { name, path } = file;
    const description = 'text' in file ? (/^\s*#+(.*)/.exec(file.text)?.[1]?.trim() ?? '') : '';
    const source = this.#own.get(name) === file ? 'user' : 'built-in';
    const preset: Preset = { name, path, source, description, ...this.#parseContent(file) };
    this.#parsed.set(file, preset);
    return preset;
  }

  /**
   * Parses a file's items. Without `values`, a preset with parameters is checked with samples, and its items stay as
   * written.
   */
  #parseContent(file: PresetFile, values?: readonly string[]): Pick<Preset, 'items' | 'problem'> {
    if ('problem' in file) return { items: [], problem: `${file.path}: ${file.problem}` };
    // The line break makes `splitItems` read the text as a line of a multi-line list, where it can be a comment.
    const lines = file.text.split(/\r\n|[\r\n]/).map((line) => splitItems(`${line}\n`));
    const parameters = parametersIn(lines.flat());
    const items = new Set<string>();
    let place = file.path;
    this.#open.push(file);
    try {
      for (const [at, line] of lines.entries()) {
        place = `${file.path}:${at + 1}`;
        for (const item of line.flatMap((each) => withArguments(each, parameters, values)))
          for (const each of this.#expand(item, file)) items.add(each);
        if (items.size > MAX_ITEMS)
          throw invalidItem(`more than ${MAX_ITEMS} entries`, 'write several presets');
      }
      return { items: parameters.length > 0 && values === undefined ? lines.flat() : [...items] };
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      return { items: [], problem: `${place}: ${describeError(error)}` };
    } finally {
      this.#open.pop();
    }
  }

  /** Expands one item of a file. In a user's file, the preset's own name stands for the built-in preset that it replaces. */
  #expand(item: string, within: PresetFile): string[] {
    const unwanted = unwantedEntry(item);
    // This call only checks the entry: it throws if the entry is not valid.
    if (unwanted !== undefined) unwantedRules(unwanted, `@${within.name}`, {});
    if (!isPreset(item)) return [unwanted === undefined ? checked(item) : item];
    const { name, values } = parsePresetCall(item, 'egress');
    const replaced = name === within.name ? this.#builtIn.get(name) : undefined;
    const file = replaced ?? this.#own.get(name) ?? this.#builtIn.get(name);
    if (file !== undefined && this.#open.includes(file))
      throw invalidItem(`preset @${name} contains itself`, `remove @${name} here`);
    return this.#call(file, replaced === undefined ? this.require(name) : this.#parse(replaced), values);
  }
}

/**
 * Checks an item of a preset, and returns it. It must not select containers: other hosts would have to know the preset,
 * to include the names of these containers in identities.
 */
function checked(item: string): string {
  try {
    rejectMistake(item);
    const mistake = ruleMistake(item);
    if (mistake !== undefined) throw invalidItem(mistake.message, mistake.hint);
    if (parseItem(item).endpoints === undefined) return item;
    throw invalidItem(
      'selects containers, which is possible in the label only',
      'write a DNS name, an address, or @NAME for another preset',
    );
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    const { message, hint = '' } = explain(item, []) ?? error;
    const meant = respellItem(item);
    throw invalidItem(`${JSON.stringify(item.slice(0, 200))}: ${message}`, meant ? `write ${meant}` : hint);
  }
}
