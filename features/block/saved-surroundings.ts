/**
 * Block lists (`weir block`) are enforced early in the boot, before the host has addresses and routes. At that time,
 * weir cannot work out the "surroundings": which interfaces are external, and which addresses must never be blocked,
 * such as the gateway. So the agent saves them in a file (list-store.ts), and the next boot reads it (load-at-boot.ts).
 */
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeDurably } from '../../base/core/index.ts';
import type { SavedExemptions } from './exemptions.ts';

export function surroundingsFile(folder: string): string {
  return join(folder, 'surroundings.json');
}

export interface SavedSurroundings extends SavedExemptions {
  /** The names of the external interfaces. */
  devices: readonly string[];
}

/** Reads the file in the lists' folder. Resolves to undefined if it is missing or damaged. */
export async function readSurroundings(folder: string): Promise<SavedSurroundings | undefined> {
  try {
    const {
      devices,
      sources,
      subnets,
      spared = [],
    }: SavedSurroundings = JSON.parse(await readFile(surroundingsFile(folder), 'utf8'));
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
  const [path, text] = [surroundingsFile(folder), `${JSON.stringify(saved)}\n`];
  if (saved === undefined) return rm(path, { force: true });
  if ((await readFile(path, 'utf8').catch(() => '')) !== text) await writeDurably(path, text);
}
