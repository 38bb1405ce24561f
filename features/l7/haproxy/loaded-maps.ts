/**
 * Changes the rules of a running HAProxy so that no request meets a half-finished update. The rules are in "maps",
 * HAProxy's lookup tables. This file writes each changed map to its file, for HAProxy's next start, and sends it to the
 * running process.
 *
 * A request first looks up the ID of its rules in an "index" map, by its listener or its TLS server name. It then finds
 * the lines for that ID in a map of rules. HAProxy replaces one map at a time, while requests continue. So an update
 * has three steps: the maps of rules get their new lines beside the old ones, the indexes switch to the new IDs, and
 * the old lines are removed. A request thus always finds the rules for the ID that it has looked up.
 *
 * The most frequent update only adds a server name to `NAMES_MAP`, after a container has resolved it. The container
 * gets its DNS answer only after that update, so it takes a shortcut of one command.
 */
import { existsSync, readFileSync } from 'node:fs';
import { type ProxyFiles, SHARED } from '../../../base/process/index.ts';
import type { Control } from './control.ts';
import { SLOTS_MAP } from './maps.ts';
import { NAMES_MAP, PATTERNS_MAP } from './interception-maps.ts';

/**
 * The maps whose values refer to lines of the other maps. While these change, the others hold both their old and new
 * lines.
 */
const INDEXES = new Set([SLOTS_MAP, NAMES_MAP, PATTERNS_MAP]);
/** The maps in which the order of lines does not matter. */
const UNORDERED = new Set([SLOTS_MAP, NAMES_MAP]);

interface Change {
  name: string;
  lines: readonly string[];
  old: readonly string[];
  /**
   * The lines to append instead of replacing the map. Undefined if appending would give another result, or if it is not
   * certain that the process has the `old` lines.
   */
  added: readonly string[] | undefined;
}

export interface MapChanges {
  /** Whether the only change is further lines in `NAMES_MAP`, as for most DNS answers. */
  addsOnlyNames: boolean;
  /** Changes the process. It may be repeated. */
  load(control: Control): Promise<void>;
}

export class LoadedMaps {
  /** The lines of each map that the process is known to have, and that a new one would get. */
  readonly #loaded = new Map<string, readonly string[]>();
  /**
   * Whether the last update has added names without waiting for HAProxy's threads, so that a thread may have missed
   * them. Waiting stops all threads and would delay a DNS answer, so the next update of another kind does it first.
   */
  #owesWait = false;

  /** Forgets what the process has, so that the next `write` replaces every map. */
  forget(): void {
    this.#loaded.clear();
  }

  /** Writes the files that change. The result's `load` then makes the same changes in the running process. */
  write(process: ProxyFiles, maps: ReadonlyMap<string, readonly string[]>): MapChanges {
    const changes: Change[] = [];
    for (const [name, lines] of maps) {
      const known = this.#loaded.get(name);
      if (known?.length === lines.length && known.every((line, at) => line === lines[at])) continue;
      const added = known && addedLines(name, known, lines);
      changes.push({ name, lines, old: known ?? linesIn(process.path(name)), added });
      this.#loaded.delete(name);
      const text = (): string => [...lines, ''].join('\n');
      // Only `NAMES_MAP` may be written later. A restarted agent reads the `old` lines of the other maps from their
      // files, and needs them because an index may still lead to them.
      if (name === NAMES_MAP) process.writeLater(name, text);
      else process.write(name, text());
    }
    return this.#loader(changes);
  }

  #loader(changes: readonly Change[]): MapChanges {
    const [first, second] = changes;
    const addsOnlyNames = first?.name === NAMES_MAP && (first.added?.length ?? 0) > 0 && second === undefined;
    return {
      addsOnlyNames,
      load: async (control) => {
        if (first === undefined) return;
        if (this.#owesWait && !addsOnlyNames) await control.awaitThreads();
        this.#owesWait = addsOnlyNames;
        await (addsOnlyNames ? loadLines(control, first) : load(control, changes));
        for (const { name, lines } of changes) this.#loaded.set(name, lines);
      },
    };
  }
}

/** Runs the three steps of an update: adds the new rules, switches the indexes, and removes the old rules. */
async function load(control: Control, changes: readonly Change[]): Promise<void> {
  const cleanUps: Change[] = [];
  for (const change of changes.filter(({ name }) => !INDEXES.has(name))) {
    const gone = without(change.old, change.lines);
    await loadLines(control, { ...change, lines: [...change.lines, ...gone] });
    if (gone.length > 0) cleanUps.push({ ...change, added: undefined });
  }
  const indexes = changes.filter(({ name }) => INDEXES.has(name));
  for (const change of [...indexes, ...cleanUps]) {
    await loadLines(control, change);
    if (INDEXES.has(change.name)) await control.awaitThreads();
  }
}

/** Loads the lines of a map. It appends if possible, because that takes one command instead of three. */
function loadLines(control: Control, { name, lines, added }: Change): Promise<void> {
  const map = `${SHARED}/${name}`;
  return added === undefined ? control.replaceMap(map, lines) : control.extendMap(map, added);
}

function addedLines(name: string, old: readonly string[], lines: readonly string[]): string[] | undefined {
  const isKept = UNORDERED.has(name)
    ? without(old, lines).length === 0
    : old.every((line, at) => line === lines[at]);
  return isKept ? without(lines, old) : undefined;
}

function without(lines: readonly string[], others: readonly string[]): string[] {
  const excluded = new Set(others);
  return lines.filter((line) => !excluded.has(line));
}

function linesIn(path: string): string[] {
  return existsSync(path) ? readFileSync(path, 'utf8').split('\n').filter(Boolean) : [];
}
