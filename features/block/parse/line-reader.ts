/**
 * Finds the addresses to block in the lines of a file for `weir block import`. Users should be able to import a
 * downloaded list as it is, so this reads the forms that publishers use.
 *
 * These are: an address, CIDR or range in the first column; CSV with a header; JSON; Tor's list of exit nodes;
 * DShield's columns; and the P2P format of PeerGuardian. The reader recognizes the form by the content, not by an
 * option.
 */
import { isIpv4, type Prefix, prefixesOfRange, tryAddressPrefix, tryPrefix } from '../prefix.ts';
import { ADDRESS_TITLE, invalidList, parseEntry } from './entry.ts';
import { entriesOfJson } from './json.ts';

const MAX_LINE = 65_536;
/**
 * @limit block lists | characters of one JSON document in a file for `weir block import` | The import is refused
 * (BLOCK_LIST_INVALID). Use the list as plain text.
 */
export const MAX_JSON = 16_000_000;
const COMMENT = /^(?:[#;]|\/\/|$)/;
const EMPTY_ROW = /^[\s,;|"]*$/;
/** The first column, which may be a range with spaces, and the next two. */
const COLUMNS =
  /^"?([\da-f.:]+\s*-\s*[\da-f]*[.:][^\s,;#|"]*|[^\s,;#|"]*)"?[\s,|]*"?([^\s,;#|"]*)"?[\s,|]*"?(\d*)/i;
/** Matches a malformed entry whose start would be a valid address: `192.0.2.0 /24` or `192.0.2.10 - 20`. */
const TORN = /^[\da-f.:]+\s+(?:\/\s*|-\s*)\d{1,3}(?=$|[\s,;#|])/i;
/** A cell of CSV, and its separator. */
const CELL = /\s*(?:"((?:[^"]|"")*)"|([^,;\t|]*))[^,;\t|]*(?:[,;\t|]|$)/g;
/** The range in P2P's `name:first-last`. */
const P2P = /:\s*((?:\d{1,3}\.){3}\d{1,3}\s*-\s*(?:\d{1,3}\.){3}\d{1,3})$/;
/** DShield and P2P lists may write each byte with three digits. Other leading zeros could mean octal. */
const PADDED = /\b(?:\d{3}\.){3}\d{3}\b/g;
const TOR_ADDRESS = /^ExitAddress\s+(\S+)/;
/** The other lines of Tor's list, and the header of DShield's. */
const NO_ENTRY = /^(?:(?:ExitNode|Published|LastStatus|Downloaded|@type)\s|Start\s+End\s+Netblock\b)/;

function splitCells(line: string): string[] {
  return Array.from(line.matchAll(CELL), ([, quoted, plain]) => (quoted ?? plain ?? '').trim());
}

/** Parses the lines of one file, in order. Its methods throw UserError BLOCK_LIST_INVALID. */
export class LineReader {
  /** The index of the address column, if the file has a CSV header. */
  #column: number | undefined;
  /** Whether only comments have been read so far, so that the next line may be a CSV header. */
  #isFirst = true;
  /** The text so far of a JSON document that spans several lines. */
  #json: string | undefined;

  /** Returns the prefixes of the next line. */
  read(untrimmed: string): Prefix[] {
    // Fast path: most lines are a bare address or CIDR.
    const plain =
      this.#json === undefined && this.#column === undefined && !this.#isFirst && tryPrefix(untrimmed);
    if (plain) return [plain];
    // `trim` removes byte order marks too, which joined files have in the middle
    const line = untrimmed.trim();
    if (this.#json !== undefined || this.#beginsJson(line)) return this.#readJson(line);
    if (line.length > MAX_LINE)
      throw invalidList(`the line has more than ${MAX_LINE} characters`, 'write one entry in a line');
    return EMPTY_ROW.test(line) ? [] : this.#readText(untrimmed, line.replace(/[–—]/, '-'));
  }

  /** Ends the file. Returns the prefixes of a JSON document that spans several lines, if there is one. */
  end(): Prefix[] {
    if (this.#json === undefined) return [];
    const prefixes = entriesOfJson(this.#json);
    if (prefixes !== undefined) return prefixes;
    throw invalidList('the JSON is incomplete or wrong', 'check the download');
  }

  #beginsJson(line: string): boolean {
    return this.#column === undefined && /^[{[]/.test(line) && !P2P.test(line.slice(-50));
  }

  /** Parses a line as a JSON document. If it is not one, collects it and the rest of the file as a single document. */
  #readJson(line: string): Prefix[] {
    if ((this.#json?.length ?? 0) + line.length > MAX_JSON)
      throw invalidList(`the JSON has more than ${MAX_JSON} characters`, 'use the list as plain text');
    const prefixes = this.#json === undefined ? entriesOfJson(line) : undefined;
    if (prefixes === undefined) this.#json = (this.#json ?? '') + line;
    return prefixes ?? [];
  }

  #readText(untrimmed: string, line: string): Prefix[] {
    if (this.#column !== undefined) return entryOfRow(splitCells(untrimmed)[this.#column] ?? '', line);
    if (COMMENT.test(line) || NO_ENTRY.test(line) || this.#takeHeader(line)) return [];
    const text = line.replaceAll(PADDED, (address) => address.split('.').map(Number).join('.'));
    const [, entry] = TOR_ADDRESS.exec(text) ?? P2P.exec(text) ?? [];
    return entry === undefined ? entryOfColumns(text) : parseEntry(entry);
  }

  /** Returns whether the line is a CSV header, and if so remembers its address column. */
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

/** Parses the entry in the first column. A second address after it is an error, except in DShield's format. */
function entryOfColumns(line: string): Prefix[] {
  const [, first = '', second = '', third = ''] = COLUMNS.exec(line) ?? [];
  const prefixes = parseEntry(TORN.exec(line)?.[0] ?? (first || line));
  if (second === '' || tryPrefix(second) === undefined) return prefixes;
  const network = networkOfColumns(first, second, third);
  if (network !== undefined) return [network];
  throw invalidList(
    `"${first}" is followed by "${second}"`,
    'write one entry in a line, and a range as FIRST-LAST',
  );
}

/** Reads DShield's columns: the first and the last address of a network, and its length. */
function networkOfColumns(first: string, last: string, length: string): Prefix | undefined {
  const [from, to, network] = [
    tryAddressPrefix(first),
    tryAddressPrefix(last),
    tryPrefix(`${first}/${length}`),
  ];
  if (!from || !to || !network || !isIpv4(from) || !isIpv4(to)) return undefined;
  return String(prefixesOfRange(from, to)) === String(network) ? network : undefined;
}

/** Parses a row of CSV. A row that begins with a semicolon is a comment, or has an empty first cell. */
function entryOfRow(cell: string, line: string): Prefix[] {
  const isComment = COMMENT.test(line) && !(line.startsWith(';') && tryPrefix(cell) !== undefined);
  return isComment ? [] : parseEntry(cell);
}
