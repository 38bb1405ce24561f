/** The devices and exemptions for the next boot, which puts the lists into force before it has addresses and routes. */
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeDurably } from '../../base/core/index.ts';
import type { SavedExemptions } from './exemptions.ts';

const FILE = 'surroundings.json';

export interface SavedSurroundings extends SavedExemptions {
  /** Names of the devices to the outside. */
  devices: readonly string[];
}

/** `folder` is that of the lists. Resolves to undefined if the file is missing or damaged. */
export async function readSurroundings(folder: string): Promise<SavedSurroundings | undefined> {
  try {
    const {
      devices,
      sources,
      subnets,
      spared = [],
    }: SavedSurroundings = JSON.parse(await readFile(join(folder, FILE), 'utf8'));
    const isValid = [devices, sources, subnets, spared].every((list) =>
      list.every((each) => typeof each === 'string'),
    );
    return isValid ? { devices, sources, subnets, spared } : undefined;
  } catch {
    return undefined;
  }
}

/** Writes the file unless it has this content. Without `saved`, removes it. */
export async function saveSurroundings(folder: string, saved: SavedSurroundings | undefined): Promise<void> {
  const [path, text] = [join(folder, FILE), `${JSON.stringify(saved)}\n`];
  if (saved === undefined) return rm(path, { force: true });
  if ((await readFile(path, 'utf8').catch(() => '')) !== text) await writeDurably(path, text);
}
