/**
 * Keeps the presets of this host. Some come with weir, and the user can add or replace presets with files in a folder.
 *
 * This file reads that folder again on `refresh`, so that an edit applies to running containers. A preset that cannot
 * be read or enforced allows nothing.
 */
import { existsSync, lstatSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { describeError, KeyedLock, Listeners, type Log } from '../../base/core/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import { type PresetFile, Presets } from '../../policy/index.ts';
import { EXTENSION, type Folder, readFolder } from './read-folder.ts';
import type { PresetUpgrades } from './upgrades.ts';

/**
 * The time for which the files must be unchanged before they are applied. An editor empties or removes a file before it
 * writes the new one, and that must not end connections.
 */
const SETTLE_MS = 100;
/** The most reads of a folder that keeps changing. The last one is then applied. */
const MAX_READS = 10;

export interface HostPresetsOptions {
  builtIn: readonly PresetFile[];
  /** The folder with the user's files. */
  folder: string;
  upgrades: PresetUpgrades;
  log: Log;
}

export class HostPresets {
  /**
   * Called after the presets have changed. A listener puts `current` into force. If it throws, the changed presets
   * allow nothing.
   */
  readonly onChanged = new Listeners();
  /** The built-in presets, without the user's files. */
  readonly builtIn: Presets;
  readonly upgrades: PresetUpgrades;
  readonly #options: HostPresetsOptions;
  readonly #refreshes = new KeyedLock();
  #folder: Folder;
  #current: Presets;

  constructor(options: HostPresetsOptions) {
    this.#options = options;
    this.builtIn = new Presets(options.builtIn);
    this.upgrades = options.upgrades;
    this.#folder = readFolder(options.folder);
    this.#current = new Presets(options.builtIn, this.#presetFiles(this.#folder));
  }

  get current(): Presets {
    return this.#current;
  }

  /** What is wrong with the folder and its files, one line for each. */
  get problems(): string[] {
    const { ignored, problem } = this.#folder;
    if (problem !== undefined) return [`${problem}, so presets allow nothing`];
    if (isHiddenFromPlugin(this.#options.folder))
      return [
        `the managed plugin cannot read ${this.#options.folder}: move the presets to /etc/weir/presets`,
      ];
    const hint = `name it NAME${EXTENSION}, with a-z, 0-9, - and _ in NAME`;
    return [
      ...this.#current
        .list()
        .flatMap((each) => (each.problem ? `@${each.name} allows nothing: ${each.problem}` : [])),
      ...ignored.map((entry) => `${JSON.stringify(entry)} in ${this.#options.folder} is ignored: ${hint}`),
    ];
  }

  /** Reads the user's files again. Their changes are in force when it resolves. */
  refresh(): Promise<void> {
    return this.#refreshes.run('', async () => {
      let [before, read] = [this.#folder, readFolder(this.#options.folder)];
      for (let count = 1; count < MAX_READS && !isDeepStrictEqual(before, read); count++) {
        await sleep(SETTLE_MS);
        [before, read] = [read, readFolder(this.#options.folder)];
      }
      if (!isDeepStrictEqual(this.#folder, read)) this.#applyFolder(read);
    });
  }

  /**
   * Returns the user's files. If the folder cannot be read, it returns a broken file for each built-in preset, so that
   * these allow nothing. The folder may have a stricter file that replaces any of them.
   */
  #presetFiles({ files, problem }: Folder): PresetFile[] {
    if (problem === undefined) return files;
    return this.#options.builtIn.map(({ name }) => ({ name, path: this.#options.folder, problem }));
  }

  #applyFolder(folder: Folder): void {
    const [before, files] = [this.#current, this.#presetFiles(folder)];
    try {
      this.#apply(files);
    } catch (error) {
      const problem = `cannot be enforced: ${describeError(error)}`;
      const failed = changedNames(before, this.#current).map((name) => {
        return { name, path: this.#current.find(name)?.path ?? this.#options.folder, problem };
      });
      this.#apply([...files, ...failed]);
    }
    this.#folder = folder;
    for (const name of changedNames(before, this.#current)) {
      const { items = [], problem } = this.#current.find(name) ?? { problem: 'its file was deleted' };
      if (problem === undefined)
        this.#options.log.info('a preset has changed', { name, items: items.join(', ') });
      else this.#options.log.warn('a preset allows nothing', { name, reason: problem });
    }
  }

  #apply(files: readonly PresetFile[]): void {
    this.#current = new Presets(this.#options.builtIn, files);
    this.onChanged.emit();
  }
}

/**
 * Whether the managed plugin cannot see the folder. It sees only /etc/weir of the host, so another folder, or a link to
 * one, would look empty.
 */
function isHiddenFromPlugin(folder: string): boolean {
  if (!isContained() || existsSync(folder)) return false;
  return !folder.startsWith('/etc/weir/') || lstatSync(folder, { throwIfNoEntry: false }) !== undefined;
}

function changedNames(before: Presets, after: Presets): string[] {
  const names = new Set([...before.list(), ...after.list()].map(({ name }) => name));
  return [...names].filter((name) => !isDeepStrictEqual(before.find(name)?.items, after.find(name)?.items));
}
