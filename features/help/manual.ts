/**
 * Finds pages, sections, error codes and drop reasons in the manual: the Markdown files of docs/, which every form of
 * weir contains.
 *
 * The full name of a page is its path without `.md`, such as `reference/protect`. The last part alone is enough. If
 * several pages have it, the guide comes first: `cluster` is `guides/cluster`. A section has the anchor that GitHub gives
 * its heading, as in `firewalls#rules-for-dockers-bridges`.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { Lexer, type Token, type Tokens } from 'marked';
// past the index: it would load the log
import { installedPath } from '../../base/core/installation.ts';

export interface Page {
  name: string;
  /** The file, relative to the root of the installation. */
  path: string;
}

/** A page, or one of its sections. */
export interface Excerpt {
  page: Page;
  blocks: Token[];
}

/** The folders of docs/, each with its heading in the list of topics. A short name is looked up in this order. */
export const FOLDERS = { '': 'Start', 'guides/': 'Guides', 'reference/': 'Reference', 'design/': 'Design' };
const BESIDE_DOCS: Page[] = [
  { name: 'changelog', path: 'CHANGELOG.md' },
  { name: 'security', path: 'SECURITY.md' },
];
const ERRORS: Page = { name: 'reference/errors', path: 'docs/reference/errors.md' };
const DROP_REASONS: Page = { name: 'reference/drop-reasons', path: 'docs/reference/drop-reasons.md' };
const LISTS = ['reference/settings', 'reference/labels', 'reference/presets'];

let pages: Page[] | undefined;

/** Returns all pages; none if the installation lacks the manual. */
export function listPages(): Page[] {
  pages ??= [...Object.keys(FOLDERS).flatMap(pagesIn), ...BESIDE_DOCS].filter(({ path }) =>
    existsSync(installedPath(path)),
  );
  return pages;
}

function pagesIn(folder: string): Page[] {
  const directory = installedPath(`docs/${folder}`);
  const files = existsSync(directory) ? readdirSync(directory).toSorted() : [];
  return files
    .filter((file) => file.endsWith('.md'))
    .map((file) => ({
      name: file === 'README.md' ? `${folder}manual` : folder + basename(file, '.md'),
      path: `docs/${folder}${file}`,
    }));
}

/** Returns the pages that a name can mean, the preferred one first. A path such as `docs/guides/http.md` is a name too. */
export function pagesNamed(written: string): Page[] {
  const name = written.toLowerCase().replace(/^docs\/|\.md$/g, '');
  return listPages().filter((page) => page.name === name || basename(page.name) === name);
}

/** Returns the shortest name that shows this page. The name of a command would show that command's help. */
export function shortName(page: Page, commands: readonly string[]): string {
  const name = basename(page.name);
  return pagesNamed(name)[0]?.path === page.path && !commands.includes(name) ? name : page.name;
}

function readPage({ path }: Page): string {
  return readFileSync(installedPath(path), 'utf8');
}

/** Returns the pages that list a label, a setting or a preset with this name. */
export function pagesListing(name: string): Page[] {
  const namesIn = (page: Page): string[] =>
    readPage(page).match(/(?<=`(?:[\w/]*\/)?)[\w.@-]+(?=[`:= ])/g) ?? [];
  return LISTS.flatMap(pagesNamed).filter((page) => namesIn(page).includes(name));
}

export function titleOf(page: Page): string {
  return /^# (.+)/m.exec(readPage(page))?.[1]?.replaceAll('`', '') ?? '';
}

export function wholePage(page: Page): Excerpt {
  return { page, blocks: Lexer.lex(readPage(page)) };
}

function isHeading(block: Token): block is Tokens.Heading {
  return block.type === 'heading';
}

function anchorOf({ text }: Tokens.Heading): string {
  return text
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-');
}

/** Returns the anchors of a page's sections, without that of its title. */
export function listAnchors(page: Page): string[] {
  const headings = wholePage(page).blocks.filter(isHeading);
  return headings.filter(({ depth }) => depth > 1).map(anchorOf);
}

/** Returns the first section that is wanted, with its subsections. `rest` is the text of its first block. */
function findSection(page: Page, isWanted: (heading: Tokens.Heading, rest: string) => boolean): Excerpt[] {
  const blocks = wholePage(page).blocks.filter(({ type }) => type !== 'space');
  const start = blocks.findIndex(
    (block, at) => isHeading(block) && isWanted(block, blocks[at + 1]?.raw ?? ''),
  );
  if (start < 0) return [];
  const { depth } = blocks[start] as Tokens.Heading;
  const end = blocks.findIndex((block, at) => at > start && isHeading(block) && block.depth <= depth);
  return [{ page, blocks: blocks.slice(start, end < 0 ? undefined : end) }];
}

/** Returns the explanations of an error code, or of a drop reason by its name or number. A name can be both. */
function explain(code: string): Excerpt[] {
  return [
    ...findSection(ERRORS, ({ text, depth }) => depth === 2 && text === code),
    ...findSection(
      DROP_REASONS,
      ({ text, depth }, rest) =>
        depth === 3 && (text.endsWith(`(${code})`) || rest.startsWith(`\`${code}\``)),
    ),
  ];
}

/** Returns the error codes and the names of the drop reasons. */
export function listCodes(): string[] {
  const text = readPage(ERRORS) + readPage(DROP_REASONS);
  return [...text.matchAll(/^(?:## |### .*\n\n`)([A-Z][A-Z\d_]+)(?:$|`)/gm)].map(([, code = '']) => code);
}

/** Returns what the manual has for `PAGE`, `PAGE#SECTION` or a code, which may be in brackets as in Docker's messages. */
export function lookUp(topic: string): Excerpt[] {
  const [name = '', anchor = ''] = topic.split('#');
  const named = pagesNamed(name);
  if (named.length === 0) return explain(topic.replace(/^\[|\]$/g, '').toUpperCase());
  if (anchor === '') return named.slice(0, 1).map(wholePage);
  const isWanted = (heading: Tokens.Heading): boolean => anchorOf(heading) === anchor.toLowerCase();
  return named.flatMap((page) => findSection(page, isWanted)).slice(0, 1);
}
