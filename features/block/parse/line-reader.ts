/** Finds the entry in each line of a downloaded list. */
import { type Prefix, tryPrefix } from '../prefix.ts';
import { invalidList, parseEntry } from './entry.ts';

const COMMENT = /^(?:[#;]|\/\/|$)/;
/** The first column, which may be a range with spaces, and the second one. */
const COLUMNS = /^"?([\da-f.:]+\s*-\s*[\da-f]*[.:][^\s,;#|"]*|[^\s,;#|"]*)"?[\s,|]*"?([^\s,;#|"]*)/i;
/** A prefix length after a space, or a range whose end is only the last number. */
const TORN = /^[\da-f.:]+\s+(?:\/\s*|-\s*)\d{1,3}(?=$|[\s,;#|])/i;
/** A cell of CSV, and its separator. */
const CELL = /\s*(?:"((?:[^"]|"")*)"|([^,;\t|]*))[^,;\t|]*(?:[,;\t|]|$)/g;
const ADDRESS_TITLE =
  /^(?:(?:src|source|dst)[ _-]?)?(?:ip(?:v[46])?[ _-]?(?:addr(?:ess)?|range)?|address|cidr|network|prefix|range|subnet)$/i;

function splitCells(line: string): string[] {
  return Array.from(line.matchAll(CELL), ([, quoted, plain]) => (quoted ?? plain ?? '').trim());
}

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

/** A row that begins with a semicolon is a comment, or has an empty first cell. */
function entryOfRow(cell: string, line: string): Prefix[] {
  const isComment = COMMENT.test(line) && !(line.startsWith(';') && tryPrefix(cell) !== undefined);
  return isComment ? [] : parseEntry(cell);
}

/** Spamhaus publishes one object in each line, and describes the file in the last one. */
function entryOfJson(line: string): Prefix[] {
  if (/^\{\s*"type":\s*"metadata"/.test(line)) return [];
  return parseEntry(/^\{\s*"cidr":\s*"([^"]*)".*\}$/.exec(line)?.[1]?.replace('\\/', '/') ?? line);
}
