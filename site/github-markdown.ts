/** Makes VitePress read Markdown that was written for GitHub, so that the files need no change for the site. */
import { existsSync } from 'node:fs';
import { join, posix, relative } from 'node:path';
import { slug } from 'github-slugger';
import type { MarkdownEnv, MarkdownOptions, MarkdownRenderer } from 'vitepress';
import { pageAddress, PAGES, ROOT } from './pages.ts';

/**
 * Returns where a link of `page` leads on the site. A file that is no page is shown below `sources`; without that
 * address, the result is undefined. Throws if the target does not exist.
 */
function resolveLink(page: string, link: string, sources: string | undefined): string | undefined {
  if (/^([a-z]+:|#)/.test(link)) return link;
  const [target = '', anchor = ''] = link.split(/(?=#)/);
  const path = posix.join(posix.dirname(page), decodeURI(target));
  if (!existsSync(join(ROOT, path))) throw new Error(`${page}: the link target ${target} does not exist`);
  const shown = [path, posix.join(path, 'README.md')].find((each) => PAGES.includes(each));
  if (shown !== undefined) return pageAddress(shown) + anchor;
  return sources && `${sources}/${path}${anchor}`;
}

function rewriteLinks(markdown: MarkdownRenderer, sources: string | undefined): void {
  markdown.core.ruler.push('weir-links', ({ tokens, env }) => {
    const { path, realPath = path } = env as MarkdownEnv;
    const links = tokens.flatMap(({ children }) => children ?? []).filter(({ type }) => type === 'link_open');
    for (const link of links) {
      const address = resolveLink(relative(ROOT, realPath), link.attrGet('href') ?? '', sources);
      if (address === undefined) link.attrs = [['class', 'source']];
      else link.attrSet('href', address);
    }
  });
}

/** Vue would run `{{.Name}}` as an expression. VitePress protects only blocks of code from that. */
function escapeBraces(markdown: MarkdownRenderer): void {
  for (const name of ['text', 'code_inline']) {
    const render = markdown.renderer.rules[name]!;
    markdown.renderer.rules[name] = (...token) => render(...token).replaceAll('{{', '&#123;&#123;');
  }
}

/** `sources` is the address below which a browser shows the repository's files. */
export function githubMarkdown(sources: string | undefined): MarkdownOptions {
  return {
    anchor: { slugify: (heading) => slug(heading) },
    // This extension would take `{name}` at the end of a line or cell for attributes.
    attrs: { disable: true },
    config(markdown) {
      rewriteLinks(markdown, sources);
      escapeBraces(markdown);
    },
  };
}
