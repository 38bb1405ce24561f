/** Reads a list as it arrives, so that a large one neither fills the memory nor delays other work. */
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import { TextDecoder } from 'node:util';
import { UserError } from '../../../base/core/index.ts';
import { type Entries, EntryCollector, MAX_ENTRIES, tooMany } from '../entries.ts';
import { ADDRESS_BITS } from '../prefix.ts';
import { invalidList } from './entry.ts';
import { LineReader } from './line-reader.ts';

const MAX_LINE = 65_536;
/** Duplicates are found only at the end. */
const MAX_WITH_DUPLICATES = 2 * MAX_ENTRIES;
/** A carriage return at the end may be the first half of CRLF. */
const LINE_END = /\r\n|\n|\r(?!$)/;

export interface ListSource {
  /** For messages. */
  name: string;
  chunks: AsyncIterable<Buffer> | Iterable<Buffer>;
}

/** Throws UserError BLOCK_LIST_INVALID with the number of the first wrong line, or BLOCK_LIST_FULL. */
export async function parseList({ name, chunks }: ListSource, until: number): Promise<Entries> {
  const [reader, collector] = [new LineReader(), new EntryCollector()];
  const counts = { addresses: 0, prefixes: 0 };
  let number = 0;
  for await (const lines of readLines(chunks)) {
    for (const line of lines)
      for (const prefix of readLine(reader, line, name, ++number)) {
        const kind = prefix[4] === ADDRESS_BITS ? 'addresses' : 'prefixes';
        if (++counts[kind] > MAX_WITH_DUPLICATES) throw tooMany(`${name} has`, kind);
        collector.add(prefix, until);
      }
    await yieldToOthers();
  }
  return collector.finish();
}

function readLine(
  reader: LineReader,
  line: string,
  name: string,
  number: number,
): ReturnType<LineReader['read']> {
  try {
    if (line.length <= MAX_LINE) return reader.read(line);
    throw invalidList(`the line has more than ${MAX_LINE} characters`, 'write one entry in a line');
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    throw invalidList(`${name}, line ${number}: ${error.message}`, error.hint ?? '');
  }
}

/** Yields the complete lines of each chunk, and the start of a line that is too long. */
async function* readLines(chunks: ListSource['chunks']): AsyncGenerator<string[]> {
  let decoder: TextDecoder | undefined;
  let [start, rest] = [Buffer.alloc(0), ''];
  for await (const chunk of chunks) {
    if (decoder === undefined) start = Buffer.concat([start, chunk]);
    if (start.length < 2) continue;
    const bytes = decoder === undefined ? start : chunk;
    decoder ??= new TextDecoder(detectEncoding(start));
    const lines = (rest + decoder.decode(bytes, { stream: true })).split(LINE_END);
    rest = lines.pop() ?? '';
    yield rest.length > MAX_LINE ? [...lines, rest] : lines;
  }
  yield [rest + (decoder?.decode() ?? start.toString())];
}

/** Without a byte order mark, UTF-16 shows in the zero byte of its first character. */
function detectEncoding([first, second]: Buffer): string {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8';
}
