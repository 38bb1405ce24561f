/**
 * A file of the history: a line of JSON with the version of its format, and perhaps further bytes. It is compressed with
 * gzip, whose checksum shows damage.
 */
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { writeDurably } from '../../base/core/index.ts';

export const SUFFIX = '.gz';
const VERSION = 1;
const MAX_CHUNK = 16_000_000;

/** The file has a format of a later release. */
export class LaterFormat extends Error {}

/** Replaces the file, or rejects and leaves it. Returns its size. */
export async function writeHistoryFile(path: string, content: object, ...rest: Buffer[]): Promise<number> {
  const line = Buffer.from(`${JSON.stringify({ version: VERSION, ...content })}\n`);
  const bytes = await promisify(gzip)(Buffer.concat([line, ...rest]), { level: 3 });
  await writeDurably(path, bytes);
  return bytes.length;
}

/** Rejects if it is missing, damaged or of a later release. */
export async function readHistoryFile(path: string): Promise<{ content: unknown; rest: Buffer }> {
  const packed = await readFile(path);
  // gzip ends with the size. In one chunk, it takes half the memory.
  const chunkSize = Math.min(packed.length < 4 ? 0 : packed.readUInt32LE(packed.length - 4), MAX_CHUNK) + 64;
  const bytes = await promisify(gunzip)(packed, { chunkSize });
  const end = bytes.indexOf('\n');
  const content = JSON.parse(bytes.toString('utf8', 0, end)) as { version?: unknown };
  if (content.version === VERSION) return { content, rest: bytes.subarray(end + 1) };
  if (typeof content.version !== 'number') throw new Error('it has no version');
  throw new LaterFormat(`it has version ${content.version} of the format, which a later release writes`);
}

/** Whether a failure to read is the fault of the file, and not of the moment, as without free descriptors. */
export function isDamage(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return !(error instanceof LaterFormat) && !['EMFILE', 'ENFILE', 'ENOMEM'].includes(code ?? '');
}
