/**
 * Reads a folder of presets, either the built-in ones or the user's. The file `npm.txt` is the preset `@npm`. This file
 * only reads the texts. What cannot be read is returned as a problem instead of being thrown, so that `weir status` can
 * show it.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describeError } from '../../base/core/index.ts';
import { PRESET_NAME, type PresetFile } from '../../policy/index.ts';

export const EXTENSION = '.txt';
/** @limit presets | size of one preset file | That preset allows nothing, and `weir status` warns. */
const MAX_BYTES = 64 * 1024;
/**
 * @limit presets | files in the folder of your own presets, which the setting `preset-dir` names | All presets allow
 * nothing, also the built-in ones, and `weir status` warns.
 */
const MAX_FILES = 256;
/**
 * Matches files that are skipped silently: hidden files, documents, and the copies that editors and package managers
 * leave.
 */
const UNRELATED = /^[.#]|^readme|~$|\.(md|bak|old|orig|swp|tmp|(dpkg|ucf)-\w+|rpm\w+)$/i;

export interface Folder {
  files: PresetFile[];
  /** Files that are ignored because their names are not valid for a preset. */
  ignored: string[];
  /** Why the folder could not be read. */
  problem?: string;
}

/** Reads the presets in a folder. A folder that does not exist counts as empty. Never throws. */
export function readFolder(folder: string): Folder {
  try {
    // This avoids the exception for a missing folder, which would cost more than the rest of a check.
    if (statSync(folder, { throwIfNoEntry: false }) === undefined) return { files: [], ignored: [] };
    const entries = readdirSync(folder).filter((entry) => !UNRELATED.test(entry));
    if (entries.length > MAX_FILES) throw new Error(`it has more than ${MAX_FILES} files`);
    return {
      files: entries.filter(isPresetFile).map((entry) => readPreset(folder, entry)),
      ignored: entries.filter((entry) => !isPresetFile(entry)),
    };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return { files: [], ignored: [] };
    return { files: [], ignored: [], problem: `cannot read the folder ${folder}: ${describeError(error)}` };
  }
}

function presetName(entry: string): string {
  return entry.slice(0, -EXTENSION.length);
}

function isPresetFile(entry: string): boolean {
  return entry.endsWith(EXTENSION) && PRESET_NAME.test(presetName(entry));
}

function readPreset(folder: string, entry: string): PresetFile {
  const file = { name: presetName(entry), path: join(folder, entry) };
  try {
    const stats = statSync(file.path);
    if (!stats.isFile()) return { ...file, problem: 'is not a regular file' };
    if (stats.size > MAX_BYTES) return { ...file, problem: `is larger than ${MAX_BYTES / 1024} KiB` };
    return { ...file, text: decode(readFileSync(file.path)) };
  } catch (error) {
    return { ...file, problem: describeError(error) };
  }
}

/** Reads UTF-8, or UTF-16 with a byte order mark. */
function decode(bytes: Buffer): string {
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)];
  return new TextDecoder(encoding).decode(bytes);
}
