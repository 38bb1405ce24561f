/** Checks the links of the built site. VitePress checks only that a page exists, not that it has the heading. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pageAddress, PAGES } from './pages.ts';

/** Returns a line for each link that leads to no file or heading of the site in `folder`, which is served at `base`. */
export function findDeadLinks(folder: string, base: string): string[] {
  const fileAt = (address: string): string => join(folder, address.replace(/\/$/, '/index.html'));
  const texts = new Map(
    PAGES.map((page) => fileAt(pageAddress(page))).map((file) => [file, readFileSync(file, 'utf8')]),
  );
  return PAGES.flatMap((page) => {
    const own = fileAt(pageAddress(page));
    const isDead = (link: string): boolean => {
      const [address = '', anchor] = decodeURI(link).split('#');
      if (address !== '' && !address.startsWith(base)) return true;
      const file = address === '' ? own : fileAt(address.slice(base.length - 1));
      return anchor ? !texts.get(file)?.includes(` id="${anchor}"`) : !existsSync(file);
    };
    return [...texts.get(own)!.matchAll(/<(?:a|img)\b[^>]* (?:href|src)="(?![a-z]+:)([^"]+)"/g)]
      .map(([, link = '']) => link)
      .filter(isDead)
      .map((link) => `${page}: the link ${link} leads to no page or heading`);
  });
}
