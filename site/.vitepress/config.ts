/**
 * Builds the manual as a site into site/.vitepress/dist: `npm ci && npm run build` in site/. SITE_URL is where it
 * will be served. SITE_SOURCES is the address of the repository's files, such as https://github.com/OWNER/weir/blob/main;
 * without it, links to source files are plain text.
 */
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { defineConfig, type DefaultTheme, type Plugin } from 'vitepress';
import { findDeadLinks } from '../dead-links.ts';
import { githubMarkdown } from '../github-markdown.ts';
import { readSummary, writeLlmsFiles } from '../llms.ts';
import { pageAddress, PAGES, pageTitle, readSections, ROOT, routedName } from '../pages.ts';

const address = `${process.env['SITE_URL'] ?? ''}/`.replace(/\/+$/, '/');
const base = address === '/' ? address : new URL(address).pathname;
const sections = readSections();

/** VitePress copies the text of these functions to the browser, so they can use nothing else of this file. */
const search: DefaultTheme.LocalSearchOptions = {
  detailedView: true,
  miniSearch: {
    options: {
      // A name such as PORT_IN_USE or weir.egress is found as a whole, and by each of its words.
      tokenize: (text) => [
        ...(text.match(/[\p{L}\d]+/gu) ?? []),
        ...(text.match(/[\p{L}\d]+(?:[_.-][\p{L}\d]+)+/gu) ?? []),
      ],
      processTerm: (term) =>
        /^(a|an|can|do|does|how|i|in|is|my|of|the|to|what|why)$/i.test(term) ? null : term.toLowerCase(),
    },
    searchOptions: {
      // With a wrong letter allowed in short words, "port" would also find "sort".
      fuzzy: (term) => (term.length > 5 ? 0.2 : false),
      // Most readers ask how to use weir today, not how it is built or what it was. The short headings of error codes
      // would come first for each of their words.
      boostDocument: (id, term) => {
        if (id.includes('/errors.html')) return id.endsWith(`#${term}`) ? 2 : 0.3;
        return /CHANGELOG|CONTRIBUTING|ARCHITECTURE|upgrading|\/design\/|\/maps\./.test(id) ? 0.4 : 1;
      },
    },
  },
};

/** Each page becomes a module that imports Vue, but the pages lie outside of the folder in which Vue is installed. */
const vueOfSite: Plugin = {
  name: 'vue-of-site',
  resolveId(id) {
    return /^vue($|\/)/.test(id) ? this.resolve(id, fileURLToPath(import.meta.url)) : null;
  },
};

export default defineConfig({
  title: 'weir',
  description: readSummary(),
  lang: 'en',
  base,
  // An empty icon keeps browsers from asking for one.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  srcDir: ROOT,
  srcExclude: readdirSync(ROOT)
    .filter((name) => name !== 'docs' && !PAGES.includes(name))
    .flatMap((name) => [name, `${name}/**`]),
  rewrites: routedName,
  cacheDir: 'node_modules/.cache',
  // findDeadLinks checks more, and accepts the examples with localhost.
  ignoreDeadLinks: true,
  markdown: githubMarkdown(process.env['SITE_SOURCES']),
  // The index of the search is one large file, which a browser loads only when it searches.
  vite: { plugins: [vueOfSite], build: { chunkSizeWarningLimit: 4000 } },
  themeConfig: {
    nav: [
      { text: 'Manual', link: pageAddress('docs/README.md') },
      { text: 'Changelog', link: pageAddress('CHANGELOG.md') },
    ],
    sidebar: sections.map(({ title, pages }, index) => ({
      text: title,
      collapsed: index > 1,
      items: pages.map((page) => ({ text: pageTitle(page), link: pageAddress(page) })),
    })),
    outline: [2, 3],
    search: { provider: 'local', options: search },
  },
  buildEnd({ outDir }) {
    const dead = findDeadLinks(outDir, base);
    if (dead.length > 0) throw new Error(dead.join('\n'));
    writeLlmsFiles(outDir, address, sections);
  },
});
