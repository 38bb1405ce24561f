/**
 * Reads and writes the files in which weir keeps its history of traffic across restarts. A file has a line of JSON
 * (`content`), which includes the version of its format, and may have binary data after it (`rest`). It is compressed
 * with gzip, whose checksum shows damage.
 */
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { constants, gunzip, gzip } from 'node:zlib';
import { writeDurably } from '../../base/core/index.ts';

export const SUFFIX = '.gz';
const VERSION = 1;
/** The most memory that is allocated in advance for the size in a gzip trailer, which may be damaged. */
const MAX_EXPECTED = 100_000_000;
/** Buffers of this size have their own memory. Small ones share a pool. */
const LARGE_BYTES = 1 << 17;

/** The file has a format of a later release. */
export class LaterFormat extends Error {}

/** Replaces a file and returns its size. If it rejects, the old file is unchanged. */
export async function writeHistoryFile(path: string, content: object, ...rest: Buffer[]): Promise<number> {
  const line = Buffer.from(`${JSON.stringify({ version: VERSION, ...content })}\n`);
  const bytes = await promisify(gzip)(Buffer.concat([line, ...rest]), { level: 3 });
  await writeDurably(path, bytes);
  return bytes.length;
}

/**
 * Reads a file. Rejects if it is missing, damaged or from a later release. The caller may `free` the memory of `rest`.
 */
export async function readHistoryFile(path: string): Promise<{ content: unknown; rest: Buffer }> {
  const bytes = await unpack(await readFile(path));
  const end = bytes.indexOf('\n');
  const content = JSON.parse(bytes.toString('utf8', 0, end)) as { version?: unknown };
  if (content.version === VERSION) return { content, rest: bytes.subarray(end + 1) };
  if (typeof content.version !== 'number') throw new Error('it has no version');
  throw new LaterFormat(`it has version ${content.version} of the format, which a later release writes`);
}

/**
 * Unpacks a file, in one chunk if its trailer has the right size. That chunk needs no copy, and the thread that fills
 * it never waits for the event loop.
 */
async function unpack(packed: Buffer): Promise<Buffer> {
  // The last four bytes of a gzip file are its uncompressed size.
  const expected = Math.min(packed.length < 4 ? 0 : packed.readUInt32LE(packed.length - 4), MAX_EXPECTED);
  const bytes = await promisify(gunzip)(packed, { chunkSize: expected + constants.Z_DEFAULT_CHUNK });
  free(packed.buffer);
  return bytes;
}

/**
 * Frees the memory of a large buffer at once. V8 collects the whole heap when the memory of buffers has grown by a
 * certain amount, which would happen every few files.
 */
export function free(memory: ArrayBufferLike): void {
  if (memory.byteLength >= LARGE_BYTES && memory instanceof ArrayBuffer) memory.transfer(0);
}

/**
 * Whether a read failed because the file is damaged, and not because of a later format or a lack of descriptors or
 * memory.
 */
export function isDamage(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return !(error instanceof LaterFormat) && !['EMFILE', 'ENFILE', 'ENOMEM'].includes(code ?? '');
}
