/** Keeps maps in files, for the next start of HAProxy, and in the running process. */
import { existsSync, readFileSync } from 'node:fs';
import { type ProxyFiles, SHARED } from '../process.ts';
import type { Control } from './control.ts';
import { SLOTS_MAP } from './maps.ts';
import { NAMES_MAP, PATTERNS_MAP } from './site-maps.ts';

/** The maps that lead to lines of the others. Those have both their old and their new lines while these change. */
const INDEXES = new Set([SLOTS_MAP, NAMES_MAP, PATTERNS_MAP]);
/** The maps in which the order of lines does not matter. */
const UNORDERED = new Set([SLOTS_MAP, NAMES_MAP]);

interface Change {
  name: string;
  lines: readonly string[];
  old: readonly string[];
  /** The process has the old lines for certain. */
  isKnown: boolean;
}

export class LoadedMaps {
  /** The lines of each map that are known to be both in its file and in the process. */
  readonly #loaded = new Map<string, readonly string[]>();

  forget(): void {
    this.#loaded.clear();
  }

  /** Writes the files that change. `load` then changes the process, and may be repeated. */
  write(
    process: ProxyFiles,
    maps: ReadonlyMap<string, readonly string[]>,
  ): { load(control: Control): Promise<void> } {
    const changes: Change[] = [];
    for (const [name, lines] of maps) {
      const known = this.#loaded.get(name);
      if (known?.length === lines.length && known.every((line, at) => line === lines[at])) continue;
      changes.push({ name, lines, old: known ?? linesIn(process.path(name)), isKnown: known !== undefined });
      this.#loaded.delete(name);
      process.write(name, [...lines, ''].join('\n'));
    }
    return {
      load: async (control) => {
        await load(control, changes);
        for (const { name, lines } of changes) this.#loaded.set(name, lines);
      },
    };
  }
}

async function load(control: Control, changes: readonly Change[]): Promise<void> {
  const cleanUps: Change[] = [];
  for (const change of changes.filter(({ name }) => !INDEXES.has(name))) {
    const gone = without(change.old, change.lines);
    await loadLines(control, { ...change, lines: [...change.lines, ...gone] });
    if (gone.length > 0) cleanUps.push({ ...change, isKnown: false });
  }
  const indexes = changes.filter(({ name }) => INDEXES.has(name));
  for (const change of [...indexes, ...cleanUps]) {
    await loadLines(control, change);
    if (INDEXES.has(change.name)) await control.awaitThreads();
  }
}

/** Extends a map if that gives the same result, because it takes one command instead of three. */
function loadLines(control: Control, { name, lines, old, isKnown }: Change): Promise<void> {
  const isKept = UNORDERED.has(name)
    ? without(old, lines).length === 0
    : old.every((line, at) => line === lines[at]);
  const map = `${SHARED}/${name}`;
  return isKnown && isKept ? control.extendMap(map, without(lines, old)) : control.replaceMap(map, lines);
}

function without(lines: readonly string[], others: readonly string[]): string[] {
  const excluded = new Set(others);
  return lines.filter((line) => !excluded.has(line));
}

function linesIn(path: string): string[] {
  return existsSync(path) ? readFileSync(path, 'utf8').split('\n').filter(Boolean) : [];
}
