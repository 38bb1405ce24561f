// Writes Markdown for the generated pages.
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';

/** Escapes what Markdown would interpret, except in code spans. */
export const plain = (text) =>
  text.replace(/`[^`]*`|[<*[]/g, (found) => (found.length > 1 ? found : `\\${found}`));

export function table(head, rows) {
  const line = (cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [head, head.map(() => '---'), ...rows].map(line).join('\n');
}

/** Returns the target of a link from docs/reference to a file of the repository. */
export const targetOf = (path) => relative('docs/reference', path);

export const titleOf = (path) => /^# (.+)$/m.exec(readFileSync(path, 'utf8'))[1];
