// The source files of the product, for the pages that come from tags in their comments.
import { readdirSync, readFileSync } from 'node:fs';

const SKIPPED = /^(\.|node_modules$|dist$|coverage$)/;

function listFiles(folder) {
  const entries = readdirSync(folder, { withFileTypes: true }).filter(({ name }) => !SKIPPED.test(name));
  return entries.flatMap((entry) => {
    const path = folder === '.' ? entry.name : `${folder}/${entry.name}`;
    return entry.isDirectory() ? listFiles(path) : path;
  });
}

export const files = listFiles('.').toSorted();

export const read = (path) => readFileSync(path, 'utf8');

/** Returns the lines of a comment as one. */
export const unwrap = (text) => text.replace(/\s*\n\s*\*? ?/g, ' ').trim();
