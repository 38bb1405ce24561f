/** Presets: named lists of items for `weir.egress`, such as `@npm`. Only `Presets.itemsOf` expands them. */
import { createHash } from 'node:crypto';
import { describeError, UserError } from '../../base/core/index.ts';
import { nearestName } from '../nearest-name.ts';
import type { Direction } from '../resolve/entry.ts';
import { invalidItem } from './invalid-item.ts';
import { respellItem } from './item-spelling.ts';
import { explain, rejectMistake } from './peer-mistakes.ts';
import { parseItem, type PeerItem } from './peer-text.ts';
import { splitItems } from './request-text.ts';
import { ruleMistake } from './rule-mistake.ts';

/** A file with the syntax of the label, or why it cannot be read. */
export type PresetFile = { name: string; path: string } & ({ text: string } | { problem: string });

export interface Preset {
  /** Without the `@`. */
  name: string;
  path: string;
  source: 'built-in' | 'user';
  /** The comment in the first line. */
  description: string;
  /** With the items of nested presets in their place. Empty if there is a problem. */
  items: string[];
  problem?: string;
}

export const PRESET_NAME = /^[a-z\d][a-z\d_-]{0,62}$/;
/**
 * With those of nested presets.
 * @limit presets | entries of a preset | The preset allows nothing, and `weir status` warns.
 */
const MAX_ITEMS = 256;

/** Returns a checksum of what a preset allows. */
export function presetVersion({ items }: Preset): string {
  return createHash('sha256').update(items.toSorted().join('\n')).digest('hex').slice(0, 8);
}

/** Returns the names of the presets in a list, without the `@`. */
export function presetsIn(text: string): string[] {
  return text.includes('@') ? splitItems(text).flatMap((item) => (isPreset(item) ? item.slice(1) : [])) : [];
}

export function isPreset(item: string): boolean {
  return item.startsWith('@');
}

/** Returns the name in an item such as `@npm`. Throws UserError POLICY_LABEL_INVALID. */
export function parsePresetName(item: string, direction: Direction): string {
  if (direction === 'ingress')
    throw invalidItem('a preset is possible in weir.egress only', 'write the peers that may connect');
  const [, name = '', rest = ''] = /^@([\w-]*)(.*)$/s.exec(item) ?? [];
  if (/^\s+@/.test(rest)) throw invalidItem('a comma is missing', `write ${item.split(/\s+/).join(', ')}`);
  if (name === '' || /^[^\s:/]/.test(rest)) throw invalidItem('is not a preset', 'write @NAME, as in @npm');
  if (rest !== '') throw invalidItem('a preset has no port or request', `write @${name} alone`);
  return name;
}

/** The presets of a host at one time. A user's file replaces the built-in preset of its name, also if it is not valid. */
export class Presets {
  readonly #builtIn: ReadonlyMap<string, PresetFile>;
  readonly #own: ReadonlyMap<string, PresetFile>;
  readonly #parsed = new Map<PresetFile, Preset>();
  /** The files that are being parsed, outermost first. */
  readonly #open: PresetFile[] = [];

  constructor(builtIn: readonly PresetFile[] = [], own: readonly PresetFile[] = []) {
    this.#builtIn = new Map(builtIn.map((file) => [file.name, file]));
    this.#own = new Map(own.map((file) => [file.name, file]));
  }

  /** Sorted by name. */
  list(): Preset[] {
    return this.#names().flatMap((name) => this.find(name) ?? []);
  }

  find(name: string): Preset | undefined {
    const file = this.#own.get(name) ?? this.#builtIn.get(name);
    return file && this.#parse(file);
  }

  /** Returns the likely name for one that is unknown. */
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

  /** A preset that is unknown or not valid allows nothing. */
  itemsOf(name: string): PeerItem[] {
    const items = this.find(name)?.items ?? [];
    return items.length === 0
      ? [{ entity: 'none' }]
      : items.map((item) => ({ ...parseItem(item), preset: `@${name}` }));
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

  #parseContent(file: PresetFile): Pick<Preset, 'items' | 'problem'> {
    if ('problem' in file) return { items: [], problem: `${file.path}: ${file.problem}` };
    const items = new Set<string>();
    let place = file.path;
    this.#open.push(file);
    try {
      for (const [at, line] of file.text.split(/\r\n|[\r\n]/).entries()) {
        place = `${file.path}:${at + 1}`;
        // with a line break, a line is read as one of a list, which may be a comment
        for (const item of splitItems(`${line}\n`))
          for (const each of this.#expand(item, file)) items.add(each);
        if (items.size > MAX_ITEMS)
          throw invalidItem(`more than ${MAX_ITEMS} items`, 'write several presets');
      }
      return { items: [...items] };
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      return { items: [], problem: `${place}: ${describeError(error)}` };
    } finally {
      this.#open.pop();
    }
  }

  /** In a user's file, its own name stands for the built-in preset that it replaces. */
  #expand(item: string, within: PresetFile): string[] {
    if (!isPreset(item)) return [checked(item)];
    const name = parsePresetName(item, 'egress');
    const replaced = name === within.name ? this.#builtIn.get(name) : undefined;
    const file = replaced ?? this.#own.get(name) ?? this.#builtIn.get(name);
    if (file !== undefined && this.#open.includes(file))
      throw invalidItem(`preset @${name} contains itself`, `remove @${name} here`);
    return (replaced === undefined ? this.require(name) : this.#parse(replaced)).items;
  }
}

/** Other hosts would have to know a preset with containers, to include their names in identities. */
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
