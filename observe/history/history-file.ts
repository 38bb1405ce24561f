/** A file of the history: JSON with the version of its format, compressed with gzip, whose checksum shows damage. */
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { writeDurably } from '../../base/index.ts';

export const SUFFIX = '.json.gz';
const VERSION = 1;
/** With the default, the time goes into calls between the threads. */
const chunkSize = 256 * 1024;

/** The file has a format of a later release. */
export class LaterFormat extends Error {}

/** Replaces the file, or rejects and leaves it. Returns its size. */
export async function writeHistoryFile(path: string, content: object): Promise<number> {
  const bytes = await promisify(gzip)(JSON.stringify({ version: VERSION, ...content }), { chunkSize });
  await writeDurably(path, bytes);
  return bytes.length;
}

/** Rejects if it is missing, damaged or of a later release. */
export async function readHistoryFile<T>(path: string): Promise<T> {
  const text = (await promisify(gunzip)(await readFile(path), { chunkSize })).toString();
  const content = JSON.parse(text) as T & { version?: unknown };
  if (content.version === VERSION) return content;
  if (typeof content.version !== 'number') throw new Error('it has no version');
  throw new LaterFormat(`it has version ${content.version} of the format, which a later release writes`);
}

/** Whether a failure to read is the fault of the file, and not of the moment, as without free descriptors. */
export function isDamage(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return !(error instanceof LaterFormat) && !['EMFILE', 'ENFILE', 'ENOMEM'].includes(code ?? '');
}
