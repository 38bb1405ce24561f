/** Embedded stores in temporary folders. */
import { readdirSync, readlinkSync } from 'node:fs';
import path from 'node:path';
import { after } from 'node:test';
import { temporaryFolder } from '../../core/folder.test-support.ts';
import { silentLog } from '../../core/index.ts';
import { openEmbeddedStore } from './embedded-store.ts';

/** Returns a path in a folder that does not exist yet. */
export const newFile = (): string => path.join(temporaryFolder(), 'new', 'store.json');

/** Opens a store, and adds its warnings to the list. */
export function open(file: string, warnings: string[] = []): ReturnType<typeof openEmbeddedStore> {
  return openEmbeddedStore({ file, log: { ...silentLog, warn: (text) => void warnings.push(text) } });
}

/** Opens an empty store, which is closed after the current test or file. */
export function temporaryStore(): ReturnType<typeof openEmbeddedStore> {
  const opened = open(newFile());
  after(async () => (await opened).close());
  return opened;
}

/** Returns the keys that a store has after it is opened. */
export async function keysOf(file: string, warnings?: string[]): Promise<string[]> {
  const store = await open(file, warnings);
  const entries = await store.list('');
  await store.close();
  return entries.map(({ key }) => key);
}

/** Whether this process has a descriptor of the file. */
export function isOpen(file: string): boolean {
  return readdirSync('/proc/self/fd').some((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`) === file;
    } catch {
      return false; // the descriptor of the listing
    }
  });
}
