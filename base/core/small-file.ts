/** Reads files that belong to a user or a container, who could replace one with a pipe to block the reader. */
import { existsSync, statSync } from 'node:fs';
import { readHostFile } from './resolv-conf.ts';

const MAX_FILE_BYTES = 4 << 20;

/** Reads a small regular file; '' otherwise. */
export function readSmallFile(path: string): string {
  const found = existsSync(path) ? statSync(path, { throwIfNoEntry: false }) : undefined;
  return found?.isFile() === true && found.size <= MAX_FILE_BYTES ? readHostFile(path) : '';
}
