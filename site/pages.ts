/**
 * Finds the pages of the site and their order. A page keeps its path in the repository, so docs/guides/ports.md is at
 * docs/guides/ports.html. The navigation follows docs/README.md: each heading there is a section with the pages that it
 * links to.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('..', import.meta.url));
const CONTENTS = 'docs/README.md';

/** The paths of all pages, from the root of the repository. */
export const PAGES: readonly string[] = [
  ...['README.md', 'SECURITY.md', 'CHANGELOG.md', 'ARCHITECTURE.md', 'CONTRIBUTING.md'],
  ...readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => `docs/${name}`)
    .toSorted(),
];

export interface Section {
  title: string;
  pages: string[];
}

export function readPage(page: string): string {
  return readFileSync(join(ROOT, page), 'utf8');
}

/** Returns a page's first heading as plain text. */
export function pageTitle(page: string): string {
  return (/^# (.+)$/m.exec(readPage(page))?.[1] ?? page).replaceAll('`', '');
}

/** Returns the name under which VitePress knows a page. A README is its folder's index, as on GitHub. */
export function routedName(page: string): string {
  return page.replace(/(^|\/)README\.md$/, '$1index.md');
}

/** Returns a page's address below the site's base. */
export function pageAddress(page: string): string {
  return `/${routedName(page).replace(/\.md$/, '.html')}`.replace(/\/index\.html$/, '/');
}

/** Returns the pages that a part of docs/README.md links to. A table is read column by column. */
function linkedPages(text: string): string[] {
  return text
    .split('\n\n')
    .flatMap((block) =>
      block
        .split('\n')
        .flatMap((line) => line.split('|').map((cell, column) => ({ cell, column })))
        .toSorted((a, b) => a.column - b.column),
    )
    .flatMap(({ cell }) => [...cell.matchAll(/\]\(([^)#]+)/g)])
    .map(([, target = '']) => posix.join('docs', target));
}

/** Returns sections that have each page once. Those that docs/README.md does not list come last. */
export function readSections(): Section[] {
  const listed = readPage(CONTENTS)
    .split(/^## /m)
    .slice(1)
    .map((text) => ({ title: text.slice(0, text.indexOf('\n')), pages: linkedPages(text) }));
  const left = new Set(PAGES);
  return [{ title: 'Overview', pages: ['README.md', CONTENTS] }, ...listed, { title: 'More', pages: PAGES }]
    .map(({ title, pages }) => ({ title, pages: pages.filter((page) => left.delete(page)) }))
    .filter(({ pages }) => pages.length > 0);
}
