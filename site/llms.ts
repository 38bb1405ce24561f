/**
 * Writes the manual for language models, in the form of llmstxt.org: llms.txt lists the pages, each page is there as
 * Markdown, and llms-full.txt has the text of all.
 */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pageTitle, readPage, ROOT, type Section } from './pages.ts';

/** Returns the paragraph below the README's title as one line. */
export function readSummary(): string {
  return (readPage('README.md').split('\n\n')[1] ?? '').replaceAll('\n', ' ');
}

/** `address` is that of the site, with a slash at its end. */
export function writeLlmsFiles(folder: string, address: string, sections: readonly Section[]): void {
  const pages = sections.flatMap((section) => section.pages);
  for (const page of pages) cpSync(join(ROOT, page), join(folder, page));
  const lists = sections.map(({ title, pages }) =>
    [`## ${title}\n`, ...pages.map((page) => `- [${pageTitle(page)}](${address}${page})`)].join('\n'),
  );
  const head = `# weir\n\n> ${readSummary()}\n\nAll pages in one file: ${address}llms-full.txt`;
  writeFileSync(join(folder, 'llms.txt'), `${[head, ...lists].join('\n\n')}\n`);
  const texts = pages.map((page) => `<!-- Source: ${address}${page} -->\n\n${readPage(page)}`);
  writeFileSync(join(folder, 'llms-full.txt'), texts.join('\n'));
}
