/** Finds the product's files and exports by name, so that a snapshot does not depend on their folders. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

const SKIPPED = /^(node_modules|dist|coverage|test|bench|examples|site)$|(^|\/)\.|\.test(-support)?\./;

function listFiles(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (SKIPPED.test(path)) return [];
    return entry.isDirectory() ? listFiles(path) : [path];
  });
}

const files = listFiles('.');

/** The text of each TypeScript file of the product, by its path. */
export const sources = new Map(
  files.filter((path) => path.endsWith('.ts')).map((path) => [path, readFileSync(path, 'utf8')]),
);

const exporters = new Map<string, string[]>();
for (const [path, text] of sources)
  for (const [, name = ''] of text.matchAll(/^export (?:const|function) (\w+)/gm))
    exporters.set(name, [...filesExporting(name), path]);

/** Returns the files that declare and export a constant or function with this name. */
export function filesExporting(name: string): string[] {
  return exporters.get(name) ?? [];
}

function only(paths: string[], what: string): string {
  if (paths.length !== 1) throw new Error(`expected one file ${what}, found ${paths.join(', ') || 'none'}`);
  return paths[0]!;
}

/** Returns the text of the only file with this name. */
export function readNamed(name: string): string {
  const paths = files.filter((path) => basename(path) === name);
  return readFileSync(only(paths, `named ${name}`), 'utf8');
}

/** Returns the only exported constant or function with this name, from dist/. */
export async function importNamed<T>(name: string): Promise<T> {
  const compiled = resolve('dist', only(filesExporting(name), `that exports ${name}`).replace(/ts$/, 'js'));
  return ((await import(pathToFileURL(compiled).href)) as Record<string, T>)[name]!;
}
