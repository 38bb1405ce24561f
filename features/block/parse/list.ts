/** Reads a list as it arrives, so that a large one neither fills the memory nor delays other work. */
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import { TextDecoder } from 'node:util';
import { UserError } from '../../../base/core/index.ts';
import { type Entries, EntryCollector, MAX_ENTRIES, tooMany } from '../entries.ts';
import { ADDRESS_BITS, type Prefix, tryPrefix } from '../prefix.ts';
import { invalidList, parseEntry } from './entry.ts';

const MAX_LINE = 65_536;
/** The limit of entries while a list is read. Duplicates are found only at the end. */
const MAX_WITH_DUPLICATES = 2 * MAX_ENTRIES;
/** Matches the end of a line. A carriage return at the end of a chunk may be the first half of CRLF. */
const LINE_END = /\r\n|\n|\r(?!$)/;
const COMMENT = /^(?:[#;]|\/\/|$)/;
/** The first column, which may be a range with spaces, and the second one. */
const COLUMNS = /^"?([\da-f.:]+\s*-\s*[\da-f]*[.:][^\s,;#|"]*|[^\s,;#|"]*)"?[\s,|]*"?([^\s,;#|"]*)/i;
/** A prefix length after a space, or a range whose end is only the last number. */
const TORN = /^[\da-f.:]+\s+(?:\/\s*|-\s*)\d{1,3}(?=$|[\s,;#|])/i;
/** A cell of CSV, and its separator. */
const CELL = /\s*(?:"((?:[^"]|"")*)"|([^,;\t|]*))[^,;\t|]*(?:[,;\t|]|$)/g;
const ADDRESS_TITLE =
  /^(?:(?:src|source|dst)[ _-]?)?(?:ip(?:v[46])?[ _-]?(?:addr(?:ess)?|range)?|address|cidr|network|prefix|range|subnet)$/i;

export interface ListSource {
  /** The name of the file, for messages. */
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

/** Returns the encoding of a file. Without a byte order mark, UTF-16 shows in the zero byte of its first character. */
function detectEncoding([first, second]: Buffer): string {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8';
}

function splitCells(line: string): string[] {
  return Array.from(line.matchAll(CELL), ([, quoted, plain]) => (quoted ?? plain ?? '').trim());
}

/** Finds the entry in each line of a downloaded list. */
export class LineReader {
  /** The column that the header of a CSV file names. */
  #column: number | undefined;
  #isFirst = true;

  /** Returns the prefixes of the next line. Throws UserError BLOCK_LIST_INVALID. */
  read(untrimmed: string): Prefix[] {
    // `trim` removes byte order marks too, which joined files have in the middle
    const line = untrimmed.trim().replace(/[–—]/, '-');
    if (this.#column !== undefined) return entryOfRow(splitCells(untrimmed)[this.#column] ?? '', line);
    if (COMMENT.test(line) || this.#takeHeader(line)) return [];
    if (line.startsWith('{')) return entryOfJson(line);
    return entryOfColumns(line);
  }

  #takeHeader(line: string): boolean {
    if (!this.#isFirst) return false;
    this.#isFirst = false;
    const cells = splitCells(line);
    const column = cells.findIndex((cell) => ADDRESS_TITLE.test(cell));
    if (column < 0 || cells.some((cell) => tryPrefix(cell) !== undefined)) return false;
    this.#column = column;
    return true;
  }
}

function entryOfColumns(line: string): Prefix[] {
  const [, first = '', second = ''] = COLUMNS.exec(line) ?? [];
  const prefixes = parseEntry(TORN.exec(line)?.[0] ?? (first || line));
  if (second !== '' && tryPrefix(second) !== undefined)
    throw invalidList(
      `"${first}" is followed by "${second}"`,
      'write one entry in a line, and a range as FIRST-LAST',
    );
  return prefixes;
}

/** Parses a row of CSV. A row that begins with a semicolon is a comment, or has an empty first cell. */
function entryOfRow(cell: string, line: string): Prefix[] {
  const isComment = COMMENT.test(line) && !(line.startsWith(';') && tryPrefix(cell) !== undefined);
  return isComment ? [] : parseEntry(cell);
}

/** Parses a line of JSON. Spamhaus publishes one object in each line, and describes the file in the last one. */
function entryOfJson(line: string): Prefix[] {
  if (/^\{\s*"type":\s*"metadata"/.test(line)) return [];
  return parseEntry(/^\{\s*"cidr":\s*"([^"]*)".*\}$/.exec(line)?.[1]?.replace('\\/', '/') ?? line);
}
