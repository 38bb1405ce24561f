/** Reads docs/design/test-evidence.md, which names the tests behind each promise, and compares it with a run. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export const PAGE = 'docs/design/test-evidence.md';
/** The checkout, seen from dist/test/evidence. */
export const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));

export interface NamedTest {
  /** Of the source, from the root of the checkout. */
  path: string;
  /** As in the source, so it may contain `${…}`. */
  title: string;
}

/** An item of a list. It begins with its claim in bold, and names tests as `file` “title”, “title”. */
export interface Entry {
  /** The last heading before it. */
  section: string;
  /** Empty if the item does not begin with bold text. */
  claim: string;
  isNested: boolean;
  /** Whether the items below it have its tests. */
  hasParts: boolean;
  tests: NamedTest[];
  /** Titles without a file, and files without a title. */
  strays: string[];
}

export interface ListItem {
  section: string;
  isNested: boolean;
  /** On one line, and without its marker. For a row of a table, its first cell. */
  text: string;
}

const ITEM = /^( *)(?:-|\d+\.) +(.+(?:\n +(?! |- |\d+\. ).+)*)/.source;
/** Neither the head of a table nor the line below it. */
const ROW = /^\| +([^-| ].*?) +\|.*$(?!\n\| +:?-)/.source;
const BLOCKS = new RegExp(`^#+ (.+)|${ITEM}|${ROW}`, 'gm');
const NAMED = /`(\S+\.test\.ts)`((?:,? “[^”]+”)*)/g;
const TITLE = /“([^”]+)”/g;

/** Returns the items of all lists and the rows of all tables of a Markdown text. */
export function listItems(markdown: string): ListItem[] {
  let section = '';
  return [...markdown.matchAll(BLOCKS)].flatMap(([, heading, indent = '', item, cell]) => {
    section = heading ?? section;
    const text = item ?? cell;
    return text === undefined ? [] : { section, isNested: indent !== '', text: text.replace(/\s+/g, ' ') };
  });
}

export function parseEntries(page: string): Entry[] {
  return listItems(page).map(({ section, isNested, text }, at, items) => {
    const named = [...text.matchAll(NAMED)];
    return {
      section,
      claim: /^\*\*(.+?)\*\*/.exec(text)?.[1] ?? '',
      isNested,
      hasParts: !isNested && items[at + 1]?.isNested === true,
      tests: named.flatMap(([, path = '', titles = '']) =>
        [...titles.matchAll(TITLE)].map(([, title = '']) => ({ path, title })),
      ),
      strays: [
        ...named.flatMap(([, path = '', titles]) => (titles === '' ? path : [])),
        ...(text.replace(NAMED, '').match(TITLE) ?? []),
      ],
    };
  });
}

/** Returns the entries that need a test of their own. */
export function needingTests(entries: readonly Entry[]): Entry[] {
  return entries.filter(({ hasParts, tests }) => !hasParts || tests.length > 0);
}

export function describeEntry({ section, claim }: Entry): string {
  return `${PAGE}: ${section}: "${claim}"`;
}

/** The packet rig adds a prefix such as "IPv4: ", and a suffix such as " (direct way)". */
function reportedAs(title: string): RegExp {
  const parts = title.split(/\$\{[^}]*\}/).map((part) => part.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&'));
  return new RegExp(`^(?:IPv[46][^:]*: )?${parts.join('.*')}(?: \\([^()]+\\))?$`);
}

/**
 * Returns a line for each entry of which no named test has passed. `passed` has the reported titles of the tests that have
 * passed, by the path of their source, such as `test/packets/arp.test.ts`.
 */
export function unprovenEntries(
  passed: ReadonlyMap<string, readonly string[]>,
  page = readFileSync(CHECKOUT + PAGE, 'utf8'),
): string[] {
  const hasPassed = ({ path, title }: NamedTest): boolean => {
    const pattern = reportedAs(title);
    return passed.get(path)?.some((each) => pattern.test(each)) ?? false;
  };
  return needingTests(parseEntries(page))
    .filter(({ tests }) => !tests.some(hasPassed))
    .map((entry) => `${describeEntry(entry)}: none of its tests has passed`);
}
